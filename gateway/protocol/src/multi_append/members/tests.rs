//! The pass for usual lines agrees with the parser for all lines.

use ursula_common::BucketName;

use super::*;

fn result(mut members: Members<'_>) -> impl PartialEq + std::fmt::Debug + use<> {
    let key = StreamKey { bucket: BucketName::default_bucket(), name: StreamName::parse("a").expect("a name") };
    let append = members.append(key, &ContentType::parse("application/json"));
    let content_bytes = members.content_bytes();
    let body = append.as_ref().ok().map(|append| members.take_body(append));

    (members.stream.into_owned(), append, content_bytes, body)
}

#[test]
fn a_usual_line_with_any_change_has_the_same_result_or_is_left_to_the_parser() {
    let line = r#" {"stream": "run/1", "data": [{"a": 1}, "b"] ,"producer":{"id":"p","epoch":10,"seq":18446744073709551615}} "#;
    let changes =
        ["", " ", "\"", "\\", "0", "9", "-", ".5", "e1", ",", "]", "}", "ü", "\\u0061", r#","data":1"#, r#","seq":1"#];
    let mut usual = 0;

    for (at, length) in (0..line.len()).flat_map(|at| [(at, 0), (at, 1)]) {
        for change in changes {
            let text = [&line[..at], change, &line[at + length..]].concat();
            let Some(members) = parse_usual(&text, &mut BytesMut::new()) else { continue };

            assert_eq!(Ok(result(members)), parse_other(&text).map(result), "{text}");
            usual += 1;
        }
    }
    assert!(usual > 300, "{usual}");
}
