//! Supported and unsupported values of `Content-Encoding`.

use http::HeaderValue;

use super::*;

fn parse(values: &[&[u8]]) -> Result<Vec<Coding>, ProtocolError> {
    let mut headers = HeaderMap::new();
    values
        .iter()
        .for_each(|value| _ = headers.append(CONTENT_ENCODING, HeaderValue::from_bytes(value).expect("valid")));
    codings(&headers)
}

#[test]
fn parses_codings_in_any_case_and_order() {
    use Coding::{Brotli, Deflate, Gzip, Zstd};
    let table: [(&[&[u8]], &[Coding]); 9] = [
        (&[], &[]),
        (&[b""], &[]),
        (&[b"identity"], &[]),
        (&[b"gzip"], &[Gzip]),
        (&[b"GZip"], &[Gzip]),
        (&[b"x-gzip"], &[Gzip]),
        (&[b"deflate, identity ,zstd"], &[Deflate, Zstd]),
        (&[b"br", b"gzip"], &[Brotli, Gzip]),
        (&[b"gzip,gzip,gzip,gzip"], &[Gzip; 4]),
    ];
    for (values, expected) in table {
        assert_eq!(parse(values).as_deref(), Ok(expected), "{values:?}");
    }
}

#[test]
fn refuses_unsupported_codings_by_name() {
    let unknown: [&[u8]; 6] = [b"compress", b"aes128gcm", b"gzip;q=1", b"gzip, lz4", b"\xff", b"br,br,br,br,br"];
    for value in unknown {
        let refused = parse(&[value]).expect_err("not understood");
        assert!(refused.to_string().contains(&*String::from_utf8_lossy(value)), "{refused}");
    }
}
