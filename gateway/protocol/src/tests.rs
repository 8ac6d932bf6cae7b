//! The tables of routes, headers, parameters and events are complete.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use http::{HeaderMap, Method};

use super::*;
use crate::{fold, headers, sse};

/// The files of this crate without tests.
fn sources(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").path());
    let (folders, files): (Vec<_>, Vec<_>) = entries.partition(|path| path.is_dir());
    let files = files.into_iter().filter(|file| !file.ends_with("tests.rs"));
    files.chain(folders.iter().flat_map(|folder| sources(folder))).collect()
}

#[test]
fn header_names_are_declared_in_one_file() {
    for file in sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src")) {
        let text = fs::read_to_string(&file).expect("a source file");
        let declares = ["http::header::", "HeaderName::from_static"].iter().any(|name| text.contains(name));
        assert!(!declares || file.ends_with("headers.rs"), "{} names a header", file.display());
    }
}

#[test]
fn routes_support_exactly_the_methods_in_the_table() {
    for (path, allow) in ROUTES {
        let names = [
            ("{bucket}", "logs"),
            ("{stream}", "a/b"),
            ("{id}", "s"),
            ("{file}", "index.html"),
            ("{path}", "a"),
            ("{fold}", "usage"),
            ("{folder}", "a/b"),
            ("{signal}", "traces"),
            ("/{erasure}", "/00000001-5"),
        ];
        let path = names.iter().fold(path.to_owned(), |path, (name, value)| path.replace(name, value));
        let path = if path.ends_with("/erasures") { path + "?all=true" } else { path };
        let path = if path.ends_with("/retention") { path + "?all=true&ttl=1" } else { path };
        let path = if path.contains("/preview/") { path + "?fold=count" } else { path };
        let path = if path.contains("/timers/") { path + "?id=t" } else { path };
        let path = path.replace("{offset}", &ursula_common::Offset(4).to_string());
        let headers = [(headers::CONTENT_TYPE, "application/json"), (headers::BUCKET_PUBLIC, "true")];
        let headers = HeaderMap::from_iter(headers.map(|(name, value)| (name, value.parse().expect("a value"))));
        for method in ["GET", "HEAD", "PUT", "POST", "DELETE", "OPTIONS", "PATCH"] {
            let query = if method == "PUT" && path.contains("/folds/") { "?prefix=" } else { "" };
            let query = if method == "POST" && path.matches('/').count() == 1 { "?live=sse" } else { query };
            let uri = format!("{path}{query}").parse().expect("a path");
            let parsed = parse(&Method::from_bytes(method.as_bytes()).expect("a method"), &uri, &headers);
            if let Err(ProtocolError::Method { allow: named }) = parsed {
                assert_eq!(named, allow, "{method} {uri}");
            }
            match allow.split(", ").any(|allowed| allowed == method) {
                true => assert!(parsed.is_ok(), "{method} {uri}: {parsed:?}"),
                false => assert!(parsed.is_err(), "{method} {uri}"),
            }
        }
    }
}

#[test]
fn events_have_types_from_the_table() {
    let source = include_str!("sse.rs");
    let types = source.split("\"event: ").skip(1).map(|rest| rest.split(|c: char| !c.is_alphabetic()).next());
    let (types, table) = (types.collect::<Vec<_>>(), sse::EVENTS.map(Some));
    assert!(
        types.iter().all(|name| table.contains(name)) && table.iter().all(|name| types.contains(name)),
        "{types:?}"
    );
}

/// The names in the first cells of all tables whose first column has this title, in lower case.
fn names_in_tables(document: &str, title: &str) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut is_wanted = false;
    for line in document.lines() {
        match line.strip_prefix('|').and_then(|row| row.split('|').next()).map(str::trim) {
            None => is_wanted = false,
            Some(cell) if cell == title => is_wanted = true,
            Some(cell) if is_wanted => names.extend(cell.split('`').skip(1).step_by(2).map(str::to_lowercase)),
            Some(_) => {}
        }
    }
    names
}

fn lower(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| name.to_lowercase()).collect()
}

#[test]
fn the_reference_lists_every_route_header_parameter_and_event() {
    let index = include_str!("../../../docs/reference/api.md");
    let targets = index.split("](").skip(1).filter_map(|link| link.split([')', '#']).next());
    let is_about_requests = |page: &&str| !page.contains('/') && !["", "errors.md"].contains(page);
    let pages: BTreeSet<&str> = targets.filter(is_about_requests).collect();
    let read = |page| std::fs::read_to_string(format!("{}/../../docs/reference/{page}", env!("CARGO_MANIFEST_DIR")));
    let reference = &pages.into_iter().fold(index.to_owned(), |all, page| all + "\n" + &read(page).expect("a page"));
    assert_eq!(names_in_tables(reference, "request header"), lower(headers::REQUEST));
    assert_eq!(names_in_tables(reference, "response header"), lower(headers::RESPONSE));
    assert_eq!(names_in_tables(reference, "parameter"), lower(&PARAMETERS));
    let events = [&sse::EVENTS[..], &follow::events::FOLLOW_EVENTS, &fold::events::STATE_EVENTS].concat();
    assert_eq!(names_in_tables(reference, "event"), lower(&events));

    let requests = names_in_tables(reference, "request");
    let requests = requests.iter().filter_map(|request| request.split_once(" /"));
    let documented =
        requests.flat_map(|(methods, path)| methods.split(", ").map(move |method| format!("{method} /{path}")));
    let routes = ROUTES.iter().flat_map(|(path, methods)| methods.split(", ").map(move |method| (method, path)));
    let routes = routes.filter(|(method, _)| *method != "OPTIONS");
    let routes = routes.map(|(method, path)| format!("{} {path}", method.to_lowercase()));
    assert_eq!(documented.collect::<BTreeSet<_>>(), routes.collect());
}

#[test]
fn the_openapi_document_has_every_route_header_and_parameter() {
    let document = include_str!("../../../docs/openapi.yaml").to_lowercase();
    for (path, methods) in ROUTES {
        let item = document.split(&format!("\n  {path}:")).nth(1).and_then(|rest| rest.split("\n  /").next());
        match item {
            // The same streams as those of the default bucket, which the description says.
            None => assert!(path.starts_with("/v1/") && document.contains(path), "{path}"),
            Some(item) => {
                for method in methods.split(", ").filter(|method| *method != "OPTIONS") {
                    assert!(item.contains(&format!("\n    {}:", method.to_lowercase())), "{method} {path}");
                }
            }
        }
    }
    let words: BTreeSet<&str> = document.split(|c: char| !c.is_alphanumeric() && !"-_".contains(c)).collect();
    for name in [headers::REQUEST, headers::RESPONSE, &PARAMETERS].concat() {
        assert!(words.contains(&*name.to_lowercase()), "{name}");
    }
}
