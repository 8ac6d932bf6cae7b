//! Generates the messages that are stored, for the build scripts of `common` and `storage-node/core`.
//!
//! Uses a compiler written in Rust, so that no `protoc` has to be installed. Knows nothing of gRPC.

use std::error::Error;
use std::path::Path;

use protox::prost_reflect::prost_types::FieldDescriptorProto;
use protox::prost_reflect::prost_types::field_descriptor_proto::{Label, Type};

/// Writes a Rust file for each package of these schemas to `OUT_DIR`. `folder` has them and their imports.
pub(crate) fn generate(folder: &str, schemas: &[&str], config: &mut prost_build::Config) -> Result<(), Box<dyn Error>> {
    let mut files = protox::compile(schemas, [folder])?;

    for file in &mut files.file {
        println!("cargo:rerun-if-changed={}", Path::new(folder).join(file.name()).display());

        for message in &mut file.message_type {
            message.field.iter_mut().for_each(require_unless_optional);
        }
    }

    config.compile_fds(files)?;
    Ok(())
}

/// A message that is not `optional` is always written, and is no `Option` in Rust. Proto3 has no word for that, and
/// proto2, which has `required`, cannot omit a number that is 0.
fn require_unless_optional(field: &mut FieldDescriptorProto) {
    let is_single_message = field.r#type() == Type::Message && field.label() != Label::Repeated;
    let may_be_absent = field.proto3_optional() || field.oneof_index.is_some();

    if is_single_message && !may_be_absent {
        field.set_label(Label::Required);
    }
}
