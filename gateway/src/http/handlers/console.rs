//! Serves the files of the web console, which `build.rs` embeds.

use std::io::Write;
use std::sync::OnceLock;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use http::Response;
use ursula_protocol::console::{self, ConsoleFile, ConsoleParts};
use ursula_protocol::{self as protocol, ProtocolError, Request};
use xxhash_rust::xxh3::xxh3_64;

use crate::app::App;

/// The path and the content of each file, ordered by path.
const SOURCES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/console_files.rs"));

/// Each file is compressed at its first request.
static FILES: [OnceLock<ConsoleFile>; SOURCES.len()] = [const { OnceLock::new() }; SOURCES.len()];

/// Redirects to the console.
pub(crate) fn entrance(_: &App, _: &Request) -> Result<Response<Bytes>, ProtocolError> {
    Ok(console::entrance())
}

pub(crate) fn file(_: &App, request: &Request) -> Result<Response<Bytes>, ProtocolError> {
    let Request::Console(ConsoleParts::File { path, accepts_gzip, if_none_match }) = request else {
        return Err(ProtocolError::NotFound);
    };
    let index = SOURCES.binary_search_by_key(&path.as_str(), |(path, _)| path).map_err(|_| ProtocolError::NotFound)?;
    let (path, content) = SOURCES[index];
    let prepare = || ConsoleFile::new(path, xxh3_64(content), Bytes::from_static(content), gzip(content));
    Ok(FILES[index].get_or_init(prepare).response(*accepts_gzip, if_none_match))
}

/// Why a gateway without the console refuses one of its paths.
pub(super) fn refusal(path: &str) -> ProtocolError {
    protocol::route(path).err().unwrap_or(ProtocolError::NotFound)
}

fn gzip(content: &[u8]) -> Bytes {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
    encoder.write_all(content).and_then(|()| encoder.finish()).expect("a vector takes all").into()
}

#[cfg(test)]
mod tests;
