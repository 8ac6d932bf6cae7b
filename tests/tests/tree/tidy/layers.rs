//! The order of the modules of a crate: a file imports only from modules that stand before its own in the tables below.
//! Paths with `crate::` and `super::` are followed through re-exports to the file that defines the name.

use std::collections::{BTreeMap, BTreeSet};

use super::{assert_none, files, read};

/// Modules from the lowest to the highest, a layer on each line. An entry below a module, such as `http/origin`, gives a file
/// a place of its own. Modules that `+` joins may import each other.
const LAYERS: [(&str, &[&str]); 5] = [
    (
        "restore/src",
        &["error progress temporary patient store loss", "source origin stopped_server plan guide copy target driver"],
    ),
    ("clients/rust/src", &["transport client stream", "write request read admin work", "subscription scripted"]),
    (
        "storage-node/src",
        &[
            // The entries of a folder stand together, so the folders have no cycle.
            "runtime platform config",
            "disk disk/sections disk/versioned disk/syncs disk/tables disk/journal disk/record_index disk/checkpoint disk/data_dir",
            "history history/buffered history/blocks history/pack_content history/garbage history/object_store",
            "history/compaction history/store_owner offline",
            "replicas metrics",
            "replication replication/fitness replication/peers replication/transfer replication/raft",
            "cluster",
            "groups groups/hot groups/changes groups/tails groups/proposal",
            "groups/replica+groups/leader+groups/reads+groups/purge/replica+groups/purge/store+groups/purge/versions",
            "groups/directory groups/core groups/purge",
            "server server/engine server/formation server/admin server/service",
            "server/node server/operations server/listener",
            "process",
        ],
    ),
    (
        "gateway/src",
        &[
            "timing http/access/address cluster/jitter http/origin live/outlet http/requests cluster/traced",
            "config metrics cluster/link cluster/view cluster/lanes/threads platform",
            "cluster/lanes cluster cluster/pages cluster/companions",
            "live services",
            "http/access http/failures http/quotas http/server/lingering http/server/places",
            "http/server/busy_poll http/server/watchdog http/server/response_body",
            "http/audit http/observer app http/handlers http/server http process",
        ],
    ),
    (
        "gateway/protocol/src",
        &[
            // Headers, queries, paths and errors.
            "rejection headers query at status content fold_name path etag encoding body json_check response",
            "namesake refuse",
            // Features, each with its parser and its responses.
            "access cors quota cursor sse records filter multipart attributes exists create append read describe snapshot",
            "multi_append otlp bootstrap bucket list search follow fold deletion erasure retention timers control console health top",
            // The router.
            "respond request parameters router",
        ],
    ),
];

/// Folders of crates, and the modules in each whose files must not import each other in a circle, even within a layer.
const WITHOUT_CYCLES: [(&str, &str); 4] = [
    ("clients/rust/src", ""),
    ("gateway/protocol/src", ""),
    ("gateway/subscriptions/src", ""),
    ("gateway/src", "http/handlers"),
];

#[test]
fn files_import_only_from_lower_layers() {
    let mut wrong = BTreeSet::new();
    for (folder, layers) in LAYERS {
        wrong.extend(violations(sources(folder), layers).into_iter().map(|what| format!("{folder}/{what}")));
    }
    assert_none("files that do not keep to the layers", &Vec::from_iter(wrong));
}

#[test]
fn finds_imports_from_higher_layers() {
    let sources = [
        ("lib", "mod high; mod low; mod middle; pub use high::{inner::Reexported, Other};"),
        ("low", "use crate::middle::Middle;\nuse crate::{Reexported, low::Own};"),
        ("middle", "use crate::low::Low; fn f() { crate::high::inner::g() }"),
        ("high", "pub(crate) mod inner; use super::{low, middle};"),
        ("high/inner", "use super::Other; use std::io;"),
        ("new", ""),
    ];
    let found =
        violations(sources.map(|(module, text)| (module.to_owned(), text.to_owned())), &["low middle", "high old"]);
    let expected = [
        "low.rs imports crate::Reexported, but high/inner.rs is above it",
        "low.rs imports crate::middle::Middle, but middle.rs is above it",
        "middle.rs imports crate::high::inner::g, but high/inner.rs is above it",
        "new.rs has no layer",
        "old.rs has a layer, but does not exist",
    ];
    assert_eq!(Vec::from_iter(found), expected);
}

#[test]
fn files_import_each_other_without_cycles() {
    let found = WITHOUT_CYCLES.into_iter().flat_map(|(folder, prefix)| {
        let cyclic = in_cycles(sources(folder)).into_iter().filter(move |module| module.starts_with(prefix));
        cyclic.map(move |module| format!("{folder}/{module}.rs"))
    });
    assert_none("files in a cycle of imports", &Vec::from_iter(found));
}

#[test]
fn finds_cycles_of_imports() {
    let sources = [
        ("lib", "mod a; mod b; mod c; mod d; pub use a::A;"),
        ("a", "mod inner; use inner::Inner;"),
        ("a/inner", "use crate::b::B;"),
        ("b", "use crate::{A, c::C};"),
        ("c", "pub(in crate::a) struct C; use crate::c::C as Own;"),
        ("d", "use crate::A;"),
    ];
    assert_eq!(in_cycles(sources.map(|(module, text)| (module.to_owned(), text.to_owned()))), ["a", "a/inner", "b"]);
}

/// The modules in a folder (`group/state`, or `lib` for the root) with their text, without tests.
fn sources(folder: &str) -> impl Iterator<Item = (String, String)> {
    files(&[".rs"]).into_iter().filter_map(move |file| {
        let module = file.strip_prefix(folder).ok()?.with_extension("").to_string_lossy().into_owned();
        let is_test = module.split('/').any(|part| part == "tests");
        (!is_test && module != "main").then(|| (module, read(&file)))
    })
}

/// The modules that import themselves through others.
fn in_cycles(sources: impl IntoIterator<Item = (String, String)>) -> Vec<String> {
    let modules = Modules::new(sources);
    let imports = |module: &str| -> Vec<String> {
        let targets = modules.0[module].iter().filter_map(|path| modules.resolve(module, &path.parts));
        targets.filter(|target| target != module && target != ROOT).collect()
    };
    let reaches_itself = |module: &&String| {
        let (mut reached, mut open) = (BTreeSet::new(), imports(module));
        while let Some(next) = open.pop() {
            if reached.insert(next.clone()) {
                open.extend(imports(&next));
            }
        }
        reached.contains(*module)
    };
    modules.0.keys().filter(reaches_itself).cloned().collect()
}

fn violations(sources: impl IntoIterator<Item = (String, String)>, layers: &[&str]) -> BTreeSet<String> {
    let modules = Modules::new(sources);
    let ranks: Vec<&str> = layers.iter().flat_map(|layer| layer.split(' ')).collect();
    let order: Vec<&str> = ranks.iter().flat_map(|rank| rank.split('+')).collect();
    let layer_of = |module: &str| {
        let is_below =
            |entry: &&str| module.strip_prefix(*entry).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'));
        let entry = order.iter().copied().filter(is_below).max_by_key(|entry| entry.len())?;
        ranks.iter().position(|rank| rank.split('+').any(|other| other == entry))
    };
    let missing = order.iter().filter(|entry| !modules.0.contains_key(**entry));
    let mut wrong: BTreeSet<String> =
        missing.map(|entry| format!("{entry}.rs has a layer, but does not exist")).collect();
    for (module, paths) in modules.0.iter().filter(|(module, _)| *module != ROOT) {
        let Some(own) = layer_of(module) else {
            wrong.insert(format!("{module}.rs has no layer"));
            continue;
        };
        for path in paths {
            let Some(target) = modules.resolve(module, &path.parts) else { continue };
            if layer_of(&target).is_some_and(|layer| layer > own) {
                wrong.insert(format!("{module}.rs imports {}, but {target}.rs is above it", path.parts.join("::")));
            }
        }
    }
    wrong
}

const ROOT: &str = "lib";

/// The modules of a crate, and the paths in each.
struct Modules(BTreeMap<String, Vec<Path>>);

impl Modules {
    fn new(sources: impl IntoIterator<Item = (String, String)>) -> Modules {
        Modules(sources.into_iter().map(|(module, text)| (module, Path::all(&text))).collect())
    }

    /// The module that defines what `path` names in `module`; `None` if another crate does.
    fn resolve(&self, module: &str, path: &[String]) -> Option<String> {
        let parent = |module: &str| module.rsplit_once('/').map_or(ROOT, |(parent, _)| parent).to_owned();
        let child = |module: &str, name: &str| {
            let child = if module == ROOT { name.to_owned() } else { format!("{module}/{name}") };
            self.0.contains_key(&child).then_some(child)
        };
        let (first, mut rest) = path.split_first()?;
        let mut at = match first.as_str() {
            "crate" => ROOT.to_owned(),
            "super" => parent(module),
            "self" => module.to_owned(),
            name => child(module, name)?,
        };
        while let Some((name, after)) = rest.split_first() {
            if name == "super" {
                at = parent(&at);
            } else if let Some(child) = child(&at, name) {
                at = child;
            } else {
                let import =
                    self.0[&at].iter().find(|import| import.is_import && import.name == *name && import.parts != path);
                return import.and_then(|import| self.resolve(&at, &import.parts)).or(Some(at));
            }
            rest = after;
        }
        Some(at)
    }
}

/// A path in a source, such as `crate::groups::replica::Group`.
struct Path {
    parts: Vec<String>,
    /// The last part, or the name after `as`.
    name: String,
    /// Whether a `use` brings the name into the module.
    is_import: bool,
}

impl Path {
    fn all(text: &str) -> Vec<Path> {
        let text: String =
            text.lines().map(|line| line.split("//").next().unwrap_or_default()).collect::<Vec<_>>().join("\n");
        let mut found = Vec::new();
        for (start, is_import) in [("use ", true), ("crate::", false), ("super::", false)] {
            for (at, _) in text.match_indices(start) {
                let is_inside = text[..at].ends_with(|before: char| before.is_alphanumeric() || "_:".contains(before));
                // A visibility imports nothing.
                if !is_inside && !text[..at].ends_with("pub(in ") {
                    let tree = if is_import { &text[at + start.len()..] } else { &text[at..] };
                    Path::read(tree, &[], is_import, &mut found);
                }
            }
        }
        found
    }

    /// Reads `a::b`, `a::b as c` or `a::{b, c::d}` at the beginning of `text`; returns what follows.
    fn read<'a>(mut text: &'a str, before: &[String], is_import: bool, found: &mut Vec<Path>) -> &'a str {
        let word =
            |text: &'a str| text.split_at(text.find(|c: char| !c.is_alphanumeric() && c != '_').unwrap_or(text.len()));
        let mut parts = before.to_vec();
        loop {
            text = text.trim_start();
            if let Some(group) = text.strip_prefix('{') {
                text = group.trim_start();
                while !text.is_empty() && !text.starts_with('}') {
                    text = Path::read(text, &parts, is_import, found).trim_start();
                    text = text.strip_prefix(',').unwrap_or(text).trim_start();
                }
                return text.strip_prefix('}').unwrap_or(text);
            }
            let (part, rest) = word(text);
            // `a::{self}` names `a`; `a::*` names everything in it.
            if !part.is_empty() && (part != "self" || parts.is_empty()) {
                parts.push(part.to_owned());
            }
            match rest.strip_prefix("::") {
                Some(after) => text = after,
                None => {
                    let (alias, after) = rest.strip_prefix(" as ").map_or(("", rest), word);
                    let name =
                        if alias.is_empty() { parts.last().cloned().unwrap_or_default() } else { alias.to_owned() };
                    found.push(Path { parts, name, is_import });
                    return after.strip_prefix('*').unwrap_or(after);
                }
            }
        }
    }
}
