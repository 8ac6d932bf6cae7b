//! Hides names and content of streams in the lines that stay in memory. `/log` and debug bundles would otherwise show them
//! after an erasure. Standard error has the whole lines.

use std::fmt;

use serde_json::{Map, Value};
use tracing::field::Field;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::Writer;

/// Replaces the value of a private field.
const HIDDEN: &str = "(hidden)";

/// Whether a field can name or quote a stream. `has` tells whether its line has another field.
fn is_private(field: &str, has: impl Fn(&str) -> bool) -> bool {
    match field {
        "fork" | "problem" | "task" => true,
        // Lines about groups have the number of a stream.
        "stream" => !has("group"),
        "path" => has("method"),
        "prefix" | "source" | "reason" => has("bucket"),
        _ => false,
    }
}

/// Formats the fields of a line of text, without the private values.
pub(super) struct PublicFields;

impl<'a> FormatFields<'a> for PublicFields {
    fn format_fields<R: RecordFields>(&self, mut writer: Writer<'a>, fields: R) -> fmt::Result {
        let mut all = Vec::new();
        fields.record(&mut |field: &Field, value: &dyn fmt::Debug| all.push((field.name(), format!("{value:?}"))));
        let show = |(name, value): &(&str, String)| match *name {
            "message" => value.clone(),
            _ if is_private(name, |other| all.iter().any(|(name, _)| *name == other)) => format!("{name}={HIDDEN}"),
            _ => format!("{name}={value}"),
        };
        writer.write_str(&all.iter().map(show).collect::<Vec<_>>().join(" "))
    }
}

/// A line of JSON without the private values.
pub(super) fn public_json(line: &[u8]) -> String {
    let mut fields: Map<String, Value> = serde_json::from_slice(line).unwrap_or_default();
    let private = fields.keys().filter(|name| is_private(name, |other| fields.contains_key(other)));
    let hidden: Vec<_> = private.map(|name| (name.clone(), Value::from(HIDDEN))).collect();
    fields.extend(hidden);
    format!("{}\n", Value::Object(fields))
}
