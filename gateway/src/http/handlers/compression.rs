//! Compresses the bodies of reads, snapshots and bootstraps, within the memory that a bucket has for compressors.

use std::convert::Infallible;

use axum::body::Body;
use futures_util::future;
use http::request::Parts;
use http::{Request, Response};
use tower::{ServiceExt, service_fn};
use tower_http::compression::predicate::{NotForContentType, Predicate, SizeAbove};
use tower_http::compression::{Compression, CompressionLevel};
use ursula_common::StreamKey;
use ursula_common::budget::Budget;
use ursula_protocol::headers::{ACCEPT_ENCODING, CONTENT_ENCODING, REPR_DIGEST};

use crate::app::App;
use crate::http::server::response_body::hold_until_sent;

/// Smaller bodies are sent uncompressed.
const COMPRESSED_BYTES_MIN: u64 = 1024;
/// The memory of a compressor with its window, until its client has received the whole body.
const ZSTD_BYTES: usize = 4 << 20;
const GZIP_BYTES: usize = 512 << 10;
/// For gzip and zstd. Higher levels take several times as long, and gain little on events.
const LEVEL: CompressionLevel = CompressionLevel::Precise(2);

/// Compresses a body as the request accepts it, if the bucket has memory for a compressor. Every client also takes a
/// plain body, so no read waits for that memory.
pub(super) async fn compress(response: Response<Body>, head: Parts, share: Budget) -> Response<Body> {
    let worth_it = SizeAbove::new(COMPRESSED_BYTES_MIN).and(NotForContentType::IMAGES);
    let mut reserved = share.open();
    let has_zstd = !worth_it.should_compress(&response) || reserved.grow(ZSTD_BYTES);
    let has_gzip = has_zstd || reserved.grow(GZIP_BYTES);

    let mut response = Some(response);
    let plain = service_fn(|_| future::ok::<_, Infallible>(response.take().expect("invariant: one request")));
    let compressing = Compression::new(plain).zstd(has_zstd).gzip(has_gzip).quality(LEVEL).compress_when(worth_it);
    let Ok(mut response) = compressing.oneshot(Request::from_parts(head, ())).await;

    match response.headers().get(CONTENT_ENCODING) {
        None => reserved.shrink_to(0),
        Some(encoding) if encoding == "gzip" => reserved.shrink_to(GZIP_BYTES),
        Some(_) => {}
    }
    hold_until_sent(&mut response, reserved);
    response.map(Body::new)
}

/// The tag of a compressed snapshot stays strong, because clients replace or delete the snapshot by it.
pub(super) async fn compress_snapshot(
    gateway: &App,
    key: &StreamKey,
    response: Response<Body>,
    head: &Parts,
) -> Response<Body> {
    if !head.headers.contains_key(ACCEPT_ENCODING) {
        return response;
    }

    let mut response = compress(response, head.clone(), gateway.compressors.share(&key.bucket)).await;
    if response.headers().contains_key(CONTENT_ENCODING) {
        // It would have to be that of the compressed bytes.
        response.headers_mut().remove(REPR_DIGEST);
    }
    response
}
