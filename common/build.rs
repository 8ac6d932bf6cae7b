//! Generates the messages of ops and outcomes from their schemas.

#[path = "../proto/schema.rs"]
mod schema;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut config = prost_build::Config::new();

    // Bodies are slices of the decoded buffer, not copies.
    config.bytes(["body", "Import.records"]);
    config.boxed("Op.kind.change_timer");

    schema::generate("../proto", &["ops.proto"], &mut config)
}
