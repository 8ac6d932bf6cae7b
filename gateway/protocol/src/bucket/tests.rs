//! Headers with settings of buckets.

use http::HeaderValue;

use super::*;

fn headers(lines: &[(&'static str, &'static str)]) -> HeaderMap {
    let line =
        |(name, value): &(&'static str, &'static str)| (HeaderName::from_static(name), HeaderValue::from_static(value));
    let mut headers = HeaderMap::new();
    lines.iter().map(line).for_each(|(name, value)| _ = headers.append(name, value));
    headers
}

fn create(lines: &[(&'static str, &'static str)]) -> Result<(Ack, BucketChange), ProtocolError> {
    let bucket = BucketName::parse("logs").expect("a bucket name");
    CreateBucketParts::parse(bucket, &headers(lines)).map(|parts| (parts.ack, parts.settings))
}

#[test]
fn parses_all_settings() {
    assert_eq!(create(&[]), Ok((Ack::Quorum, BucketChange::default())));
    assert_eq!(create(&[("bucket-ack", "quorum")]), Ok((Ack::Quorum, BucketChange::default())));
    let lines = [
        ("bucket-public", "true"),
        ("bucket-max-streams", "0"),
        ("bucket-max-bytes", "9007199254740991"),
        ("bucket-max-requests-per-second", "4294967295"),
        ("bucket-max-bytes-per-second", "1"),
        ("bucket-max-readers", "none"),
        ("bucket-default-ttl", "3162240000"),
    ];
    let settings = BucketChange {
        is_public: Some(true),
        streams: Some(Some(0)),
        bytes: Some(Some(BUCKET_LIMIT_MAX)),
        requests_per_second: Some(Some(u32::MAX)),
        bytes_per_second: Some(Some(1)),
        readers: Some(None),
        keep_deleted: None,
        default_ttl: Some(Some(3_162_240_000)),
    };
    assert_eq!(change(&headers(&lines)), Ok(settings));
    let offloaded = [&[("bucket-ack", "offloaded")][..], &lines].concat();
    assert_eq!(create(&offloaded), Ok((Ack::Offloaded, settings)));
    assert_eq!(change(&headers(&[("bucket-public", "false")])).map(|change| change.is_public), Ok(Some(false)));
}

#[test]
fn refuses_invalid_settings() {
    let invalid = [
        ("bucket-ack", ""),
        ("bucket-ack", "Offloaded"),
        ("bucket-public", "yes"),
        ("bucket-max-streams", "-1"),
        ("bucket-max-streams", "01"),
        ("bucket-max-streams", ""),
        ("bucket-max-bytes", "1GB"),
        ("bucket-max-bytes", "9007199254740992"),
        ("bucket-max-requests-per-second", "0"),
        ("bucket-max-requests-per-second", "4294967296"),
        ("bucket-max-bytes-per-second", "0"),
        ("bucket-max-readers", "0"),
    ];
    for line @ (name, value) in invalid {
        let refused = create(&[line]).expect_err(name);
        assert!(matches!(&refused, ProtocolError::InvalidHeader { name: told, .. } if told == name), "{name}: {value}");
        assert!(matches!(create(&[line, line]), Err(ProtocolError::RepeatedHeader(told)) if told == name));
    }
}

#[test]
fn a_change_names_a_setting_that_can_change() {
    assert_eq!(change(&headers(&[("content-type", "application/json")])), Err(ProtocolError::NoSetting));
    let ack = change(&headers(&[("bucket-ack", "quorum"), ("bucket-public", "true")]));
    assert!(matches!(ack, Err(ProtocolError::InvalidHeader { name, .. }) if name == "bucket-ack"));
}
