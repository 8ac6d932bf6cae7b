//! Links between documents with their anchors, the documents that code names, and the index. It opens no other site.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Component, Path, PathBuf};

use super::{assert_none, files, read, root};

const INDEX: &str = "docs/README.md";

/// The lines of a document outside of fenced blocks.
fn prose(text: &str) -> impl Iterator<Item = &str> {
    let mut is_fenced = false;
    text.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_fenced ^= is_fence;
        !is_fence && !is_fenced
    })
}

/// The targets of `[text](target)` that are in this tree.
fn links(text: &str) -> Vec<&str> {
    let targets = prose(text).flat_map(|line| line.split("](").skip(1)).filter_map(|rest| rest.split_once(')'));
    targets.map(|(target, _)| target).filter(|target| !target.contains("://")).collect()
}

/// The anchors that GitHub gives to the headings, and those that a page names itself.
fn anchors(text: &str) -> BTreeSet<String> {
    let named = prose(text).flat_map(|line| line.split("<a id=\"").skip(1)).filter_map(|rest| rest.split_once('"'));
    let mut found: BTreeSet<String> = named.map(|(id, _)| id.to_owned()).collect();
    for heading in prose(text).filter(|line| line.starts_with('#')) {
        let title = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        let first: String = title.chars().filter(|&c| c.is_alphanumeric() || matches!(c, '-' | '_')).collect();
        let (mut anchor, mut repeats) = (first.clone(), 0);
        while !found.insert(anchor) {
            repeats += 1;
            anchor = format!("{first}-{repeats}");
        }
    }
    found
}

/// The file that a link in `document` leads to, relative to the root, and its anchor.
fn resolve<'a>(document: &Path, target: &'a str) -> (PathBuf, &'a str) {
    let (path, anchor) = target.split_once('#').unwrap_or((target, ""));
    let mut file = document.to_owned();
    if !path.is_empty() {
        file.pop();
    }
    for part in Path::new(path).components() {
        if part == Component::ParentDir {
            assert!(file.pop(), "{} links to {target}, outside of the tree", document.display());
        } else if part != Component::CurDir {
            file.push(part);
        }
    }
    (file, anchor)
}

fn exists(file: &Path, anchor: &str) -> bool {
    root().join(file).exists() && (anchor.is_empty() || anchors(&read(file)).contains(anchor))
}

/// The files that a document links to.
fn linked_by(document: &Path) -> BTreeSet<PathBuf> {
    links(&read(document)).into_iter().map(|target| resolve(document, target).0).collect()
}

/// The pages below `docs` that a text names by their path from the root, each with its anchor.
fn named_pages(text: &str) -> Vec<(&str, &str)> {
    let words = text.split(|c: char| !c.is_alphanumeric() && !"/.-_#:".contains(c));
    let paths = words.map(|word| word.trim_start_matches(['.', '/']).trim_end_matches(['.', ':']));
    let pages = paths.filter(|path| path.starts_with("docs/")).map(|path| path.split_once('#').unwrap_or((path, "")));
    pages.filter(|(path, _)| Path::new(path).extension().is_some_and(|extension| extension == "md")).collect()
}

#[test]
fn links_lead_to_files_and_headings() {
    let mut wrong = Vec::new();
    for document in files(&[".md"]) {
        for target in links(&read(&document)) {
            let (file, anchor) = resolve(&document, target);
            if !exists(&file, anchor) {
                wrong.push(format!("{}: {target}", document.display()));
            }
        }
    }
    assert_none("broken links", &wrong);
}

/// Comments, messages, alerts and scripts.
#[test]
fn pages_that_other_files_name_exist() {
    let mut wrong = Vec::new();
    let mut count = 0;
    for file in files(&[""]).into_iter().filter(|file| file.extension().is_none_or(|extension| extension != "md")) {
        // Pictures and archives are not text.
        let text = fs::read_to_string(root().join(&file)).unwrap_or_default();
        for (page, anchor) in named_pages(&text) {
            count += 1;
            if !exists(Path::new(page), anchor) {
                wrong.push(format!("{}: {page} {anchor}", file.display()));
            }
        }
    }
    assert_none("missing pages or headings", &wrong);
    assert!(count > 100, "files name pages: {count}");
}

/// A folder with a `README.md` lists its own pages, and the index names that list.
#[test]
fn the_index_names_every_page() {
    let mut missing = Vec::new();
    for page in files(&[".md"]).into_iter().filter(|file| file.starts_with("docs") && file != Path::new(INDEX)) {
        let own = page.with_file_name("README.md");
        let index = if own != page && root().join(&own).exists() { own } else { PathBuf::from(INDEX) };
        if !linked_by(&index).contains(&page) {
            missing.push(format!("{} in {}", page.display(), index.display()));
        }
    }
    assert_none("pages that their index lacks", &missing);
    assert!(linked_by(Path::new("README.md")).contains(Path::new(INDEX)));
}

#[test]
fn every_picture_is_used() {
    let linked: BTreeSet<PathBuf> = files(&[".md"]).iter().flat_map(|document| linked_by(document)).collect();
    let pictures = files(&[".png", ".svg"]).into_iter().filter(|file| file.starts_with("docs"));
    let unused = pictures.filter(|picture| !linked.contains(picture));
    assert_none("unused pictures", &unused.map(|picture| picture.display().to_string()).collect::<Vec<_>>());
}

#[test]
fn finds_links_anchors_and_named_pages() {
    let text = "# From 0.1.0, `a_b`\n[a](a.md#b) [c](https://c)\n  ```sh\n# no [d](d)\n  ```\n## Twice\n### Twice\n";
    assert_eq!(links(text), ["a.md#b"]);
    assert_eq!(Vec::from_iter(anchors(text)), ["from-010-a_b", "twice", "twice-1"]);
    assert_eq!(resolve(Path::new("a/b/c.md"), "../d.md#e"), (PathBuf::from("a/d.md"), "e"));
    assert_eq!(resolve(Path::new("a/c.md"), "#e"), (PathBuf::from("a/c.md"), "e"));
    let text = "see docs/glossary.md. \"../docs/reference/cluster.md#zones\" https://example.com/docs/other.md docs/openapi.yaml";
    assert_eq!(named_pages(text), [("docs/glossary.md", ""), ("docs/reference/cluster.md", "zones")]);
}
