//! The stored form of origins.

use super::*;

#[test]
fn a_content_type_carries_the_mark() {
    let plain = ContentType::parse("text/plain; charset=utf-8");
    let complete = Origin { digest: digest("count"), start: None, skipped: 0 };
    let lacking = Origin { start: Some(Offset(12)), skipped: 3, ..complete.clone() };
    let more = "; fold-start=0000000000000000_0000000000000012; fold-skipped=3";
    for (origin, more) in [(complete, ""), (lacking, more)] {
        let marked = origin.add_to(&plain);
        assert_eq!(marked.as_str(), format!("text/plain; charset=utf-8; fold=6c35493a2b937829c9815c39e23af964{more}"));
        assert_eq!((Origin::parse(&marked), unmarked(&marked)), (Some(origin), plain.clone()));
    }
}

#[test]
fn snapshots_of_clients_have_no_mark() {
    let digest = digest("count");
    let parameters = [
        String::new(),
        "; fold=\"balance-v1\"".to_owned(),
        "; fold=balance".to_owned(),
        format!("; fold=\"{digest}\""),
        format!("; fold={digest}; fold-start=soon"),
    ];
    for parameters in parameters {
        assert_eq!(Origin::parse(&ContentType::parse(&format!("application/json{parameters}"))), None, "{parameters}");
    }
}
