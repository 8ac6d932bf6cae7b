//! Reads `docs/openapi.yaml`, and compares requests and responses with it.

use std::collections::BTreeSet;

use boon::{Compiler, Schemas};
use serde_json::{Map, Value};
use ursula_tests::Response;

use super::requests::Request;

/// Headers that the document leaves out: those of every response, and those that OpenAPI describes otherwise.
const NOT_LISTED: [&str; 10] = [
    "access-control-allow-origin",
    "access-control-expose-headers",
    "connection",
    "content-length",
    "content-type",
    "cross-origin-resource-policy",
    "date",
    "transfer-encoding",
    "x-content-type-options",
    "x-request-id",
];

pub(super) struct Document {
    operations: Vec<Operation>,
}

pub(super) struct Operation {
    id: String,
    pub(super) method: String,
    parameters: Vec<Value>,
    responses: Value,
}

impl Document {
    /// # Panics
    /// If it is not YAML, or contains a reference to a missing part.
    pub(super) fn read() -> Document {
        let document: Value =
            serde_norway::from_str(include_str!("../../../../docs/openapi.yaml")).expect("valid YAML");
        let mut operations = Vec::new();
        for item in object(&document["paths"]).values() {
            let item = resolve(item, &document);
            for (method, operation) in object(&item).iter().filter(|(key, _)| *key != "parameters") {
                let of_path = item["parameters"].as_array().into_iter().flatten();
                operations.push(Operation {
                    id: operation["operationId"].as_str().expect("an id").to_owned(),
                    method: method.clone(),
                    parameters: of_path
                        .chain(operation["parameters"].as_array().into_iter().flatten())
                        .cloned()
                        .collect(),
                    responses: operation["responses"].clone(),
                });
            }
        }
        Document { operations }
    }

    pub(super) fn operation(&self, id: &str) -> &Operation {
        let found = self.operations.iter().find(|operation| operation.id == id);
        found.unwrap_or_else(|| panic!("the document has no operation {id}"))
    }

    /// Everything that requests should reach: each status of each operation, each parameter, each header.
    pub(super) fn parts(&self) -> BTreeSet<String> {
        let mut parts = BTreeSet::new();
        for operation in &self.operations {
            for parameter in operation.parameters.iter().filter(|parameter| parameter["in"] != "path") {
                parts.insert(format!("{} {}", operation.id, name(parameter)));
            }
            for (status, response) in object(&operation.responses).iter().filter(|(status, _)| !status.ends_with("XX"))
            {
                parts.insert(format!("{} {status}", operation.id));
                let headers = response["headers"].as_object().into_iter().flat_map(Map::keys);
                parts.extend(headers.map(|name| format!("header {}", name.to_lowercase())));
            }
        }
        parts
    }

    /// Returns what differs, and adds to `reached` what the request and the response contain.
    pub(super) fn compare(
        &self,
        request: &Request,
        response: &Response,
        reached: &mut BTreeSet<String>,
    ) -> Vec<String> {
        let operation = self.operation(request.operation);
        let mut problems = Vec::new();
        for name in request.parameters() {
            if operation.parameters.iter().any(|parameter| self::name(parameter) == name) {
                reached.insert(format!("{} {name}", operation.id));
            } else {
                problems.push(format!("the document lacks the parameter {name}"));
            }
        }
        if response.status != request.status {
            problems.push(format!("the status is {}: {}", response.status, response.text()));
        }
        let exact = format!("{}", response.status);
        let range = format!("{}XX", response.status / 100);
        let Some(documented) = [&exact, &range].into_iter().find_map(|status| operation.responses.get(status)) else {
            problems.push("the document lacks the status".to_owned());
            return problems;
        };
        reached.insert(format!("{} {exact}", operation.id));
        problems.extend(compare_headers(documented, response, reached));
        if !response.body.is_empty() {
            problems.extend(compare_body(documented, response));
        }
        problems
    }
}

fn compare_headers(documented: &Value, response: &Response, reached: &mut BTreeSet<String>) -> Vec<String> {
    let mut problems = Vec::new();
    let is_of_every_response =
        |name: &str, value: &str| NOT_LISTED.contains(&name) || (name, value) == ("vary", "origin");
    for (name, value) in response.head.headers.iter().filter(|(name, value)| !is_of_every_response(name, value)) {
        reached.insert(format!("header {name}"));
        let mut headers = documented["headers"].as_object().into_iter().flatten();
        let Some((_, header)) = headers.find(|(key, _)| key.eq_ignore_ascii_case(name)) else {
            problems.push(format!("the document lacks the header {name}: {value}"));
            continue;
        };
        let schema = &header["schema"];
        let value = match schema["type"].as_str() {
            Some("integer") => value.parse::<u64>().map_or(Value::Null, Value::from),
            _ => Value::from(value.as_str()),
        };
        problems.extend(violation(schema, &value).map(|problem| format!("{name}: {problem}")));
    }
    problems
}

fn compare_body(documented: &Value, response: &Response) -> Option<String> {
    let content_type = response.header("content-type").unwrap_or_default();
    let media_type = content_type.split(';').next().unwrap_or_default();
    let content = &documented["content"];
    let Some(content) = content.get(media_type).or_else(|| content.get("*/*")) else {
        return Some(format!("the document lacks a body of {content_type}"));
    };
    let schema = content.get("schema").filter(|_| media_type == "application/json")?;
    match serde_json::from_slice(&response.body) {
        Ok(body) => violation(schema, &body),
        Err(error) => Some(format!("the body is not JSON: {error}")),
    }
}

/// Why a value does not have a schema.
fn violation(schema: &Value, value: &Value) -> Option<String> {
    let (mut schemas, mut compiler) = (Schemas::new(), Compiler::new());
    compiler.enable_format_assertions();
    compiler.add_resource("schema.json", schema.clone()).expect("a name");
    let index = compiler.compile("schema.json", &mut schemas).unwrap_or_else(|error| panic!("{schema}: {error}"));
    schemas.validate(value, index).err().map(|error| error.to_string())
}

/// The value with each reference replaced by what it refers to.
fn resolve(value: &Value, document: &Value) -> Value {
    match value {
        Value::Object(members) => match members.get("$ref").and_then(Value::as_str) {
            Some(reference) => {
                let target = reference.strip_prefix('#').and_then(|pointer| document.pointer(pointer));
                resolve(target.unwrap_or_else(|| panic!("{reference} is missing")), document)
            }
            None => members.iter().map(|(key, member)| (key.clone(), resolve(member, document))).collect(),
        },
        Value::Array(items) => items.iter().map(|item| resolve(item, document)).collect(),
        other => other.clone(),
    }
}

fn object(value: &Value) -> &Map<String, Value> {
    value.as_object().unwrap_or_else(|| panic!("not an object: {value}"))
}

fn name(parameter: &Value) -> &str {
    parameter["name"].as_str().expect("a parameter has a name")
}
