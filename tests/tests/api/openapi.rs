//! The server does what `docs/openapi.yaml` says: each operation is requested, and status, headers and body of the response
//! are compared with the document. What the document lists and no request reaches is an error too.

mod document;
mod requests;

use std::collections::BTreeSet;

use document::Document;
use requests::Request;
use serde_json::Value;
use ursula_tests::{Response, Server};

/// Parts of the document that a server without faults never shows.
const OUT_OF_REACH: [&str; 7] =
    ["append 424", "setTimer 424", "ready 503", "checkReady 503", "header retry-after", "callBack 200", "callBack 409"];

#[test]
fn responses_are_as_the_document_says() {
    let document = Document::read();
    let server = Server::dev_on_disk(&[]);
    let mut problems = Vec::new();
    let mut reached = BTreeSet::new();
    let (mut etag, mut claim, mut id) = (String::new(), Value::Null, String::new());
    for request in requests::all() {
        let request = request.fill(&etag, &claim, &id);
        let response = send(&server, &document, &request);
        if let Some(new) = response.header("etag") {
            new.clone_into(&mut etag);
        }
        let body: Value = serde_json::from_slice(&response.body).unwrap_or_default();
        if let Some(new) = body["id"].as_str().or(body["streams"][0]["id"].as_str()) {
            new.clone_into(&mut id);
        }
        if body["token"].is_string() {
            claim = body;
        }
        let found = document.compare(&request, &response, &mut reached);
        problems.extend(found.into_iter().map(|problem| format!("{request}: {problem}")));
    }
    let missing = document.parts().into_iter().filter(|part| !reached.contains(part));
    let missing = missing.filter(|part| !OUT_OF_REACH.contains(&part.as_str()));
    problems.extend(missing.map(|part| format!("no request reaches {part}")));
    assert!(problems.is_empty(), "{} problems:\n{}", problems.len(), problems.join("\n"));
}

fn send(server: &Server, document: &Document, request: &Request) -> Response {
    let headers: Vec<(&str, &str)> = request.headers.iter().map(|(name, value)| (&**name, &**value)).collect();
    let method = document.operation(request.operation).method.to_uppercase();
    server.request(&method, &request.url, &headers, &request.body)
}
