//! Generates the messages of log entries and of the state from their schemas.

#[path = "../../proto/schema.rs"]
mod schema;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let mut config = prost_build::Config::new();
    config.extern_path(".ursula.ops.v1", "::ursula_common::wire");

    // An op is a slice of its entry, not a copy.
    config.bytes(["Command.op"]);
    config.boxed("Stream.timers");

    schema::generate("../../proto", &["commands.proto", "state.proto"], &mut config)
}
