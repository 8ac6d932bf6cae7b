//! Compressed bodies: complete, damaged, and far larger than they look.

use async_compression::tokio::bufread::{BrotliEncoder, DeflateEncoder, GzipEncoder, ZlibEncoder, ZstdEncoder};
use http::HeaderValue;
use std::time::Duration;
use ursula_common::limits::APPEND_BYTES_MAX;

use super::*;
use crate::http::handlers::upload;

const TIME: Duration = Duration::from_secs(60);

/// Values of `Content-Encoding`, each with the encoder to use.
const ENCODINGS: [(&str, &str); 5] =
    [("gzip", "gzip"), ("deflate", "zlib"), ("deflate", "raw"), ("zstd", "zstd"), ("br", "br")];

async fn encoded(how: &str, plain: &[u8]) -> Vec<u8> {
    let mut reader: Box<dyn AsyncRead + Unpin + '_> = match how {
        "gzip" => Box::new(GzipEncoder::new(plain)),
        "zlib" => Box::new(ZlibEncoder::new(plain)),
        "raw" => Box::new(DeflateEncoder::new(plain)),
        "zstd" => Box::new(ZstdEncoder::new(plain)),
        _ => Box::new(BrotliEncoder::with_quality(plain, async_compression::Level::Fastest)),
    };
    let mut bytes = Vec::new();
    reader.read_to_end(&mut bytes).await.expect("memory does not fail");
    bytes
}

/// Reads a body that arrives in parts of `part` bytes; returns the error code on failure.
async fn read(encoding: &'static str, bytes: &[u8], part: usize, budget: &Budget) -> Result<Bytes, &'static str> {
    let headers = HeaderMap::from_iter([(CONTENT_ENCODING, HeaderValue::from_static(encoding))]);
    let parts: Vec<_> = bytes.chunks(part).map(|part| Ok::<_, io::Error>(Bytes::copy_from_slice(part))).collect();
    let body = decode(&headers, Body::from_stream(stream::iter(parts)), budget, None);
    let read = upload::read(budget, body, TIME).await;
    read.map(|upload| upload.bytes).map_err(|error| error.refusal.code())
}

#[tokio::test]
async fn decodes_every_coding_completely_or_refuses() {
    let (plain, budget) = ("a line of a log\n".repeat(20_000), Budget::new(64 << 20));
    for (name, how) in ENCODINGS {
        let bytes = encoded(how, plain.as_bytes()).await;
        for part in [1, 1000, bytes.len()] {
            assert_eq!(read(name, &bytes, part, &budget).await.as_deref(), Ok(plain.as_bytes()), "{how} by {part}");
        }
        for cut in [1, bytes.len() / 2, bytes.len() - 1] {
            assert_eq!(read(name, &bytes[..cut], 1000, &budget).await, Err("invalid_encoding"), "{how} cut at {cut}");
        }
        let behind = [&bytes[..], b"\xff\xffmore"].concat();
        assert_eq!(read(name, &behind, 1000, &budget).await, Err("invalid_encoding"), "{how} with more behind it");
        assert_eq!(read(name, b"", 1000, &budget).await.as_deref(), Ok(&b""[..]), "nothing");
    }
    let twice = encoded("zstd", &encoded("gzip", plain.as_bytes()).await).await;
    assert_eq!(read("gzip, zstd", &twice, 1000, &budget).await.as_deref(), Ok(plain.as_bytes()));
    let logs = [encoded("gzip", b"one, ").await, encoded("gzip", b"two").await].concat();
    assert_eq!(read("gzip", &logs, 7, &budget).await.as_deref(), Ok(&b"one, two"[..]));
}

#[tokio::test]
#[ignore = "slow"]
async fn limits_apply_to_decompressed_bytes() {
    let zeros = vec![0; APPEND_BYTES_MAX + 1];
    for (name, how) in ENCODINGS {
        let bomb = encoded(how, &zeros).await;
        assert!(bomb.len() < 100_000, "{how}: {} bytes", bomb.len());
        assert_eq!(read(name, &bomb, 1000, &Budget::new(64 << 20)).await, Err("body_too_large"), "{how}");
        assert_eq!(read(name, &bomb, 1000, &Budget::new(1 << 20)).await, Err("overloaded"), "{how}");
    }
    // Windows of up to a gigabyte, which HTTP does not allow.
    assert_eq!(read("br", b"\x11\x1e\x00\x00", 4, &Budget::new(64 << 20)).await, Err("invalid_encoding"));
    assert_eq!(
        read("zstd", b"\x28\xb5\x2f\xfd\x00\xa0\x01\x00\x00", 9, &Budget::new(64 << 20)).await,
        Err("invalid_encoding")
    );
}

#[tokio::test]
async fn refuses_layers_without_content() {
    let empty_blocks = [b"\x00\x00\x00\xff\xff".repeat(400_000), b"\x01\x00\x00\xff\xff".to_vec()].concat();
    let nested = encoded("zstd", &encoded("zstd", &empty_blocks).await).await;
    for (name, body) in [("deflate", &empty_blocks), ("deflate, zstd, zstd", &nested)] {
        assert_eq!(read(name, body, body.len(), &Budget::new(64 << 20)).await, Err("invalid_encoding"), "{name}");
    }
    let few = &empty_blocks[empty_blocks.len() - 5000..];
    assert_eq!(read("deflate", few, 1000, &Budget::new(64 << 20)).await.as_deref(), Ok(&b""[..]));
}

#[tokio::test]
#[ignore = "slow"]
async fn accepts_large_content_that_cannot_be_compressed() {
    let plain: Vec<u8> = (0..100_000_u32).flat_map(|number| Sha256::digest(number.to_le_bytes())).collect();
    for (name, how) in ENCODINGS {
        let body = encoded(how, &plain).await;
        assert!(read(name, &body, body.len(), &Budget::new(64 << 20)).await.is_ok_and(|read| read == plain), "{how}");
    }
}
