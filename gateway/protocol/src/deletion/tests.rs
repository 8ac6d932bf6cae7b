//! Requests and responses about deleted streams.

use http::{HeaderMap, Method};

use super::*;
use crate::Request;

fn parse(method: Method, path: &str) -> Result<Request, &'static str> {
    crate::parse(&method, &path.parse().unwrap(), &HeaderMap::new()).map_err(|error| error.code())
}

#[test]
fn an_undeleted_stream_keeps_its_name_unless_the_request_gives_another_one() {
    let key = |name| StreamKey::parse("shop", name).unwrap();
    let undelete = |rest: &str| parse(Method::POST, &format!("/shop/__ds/undelete{rest}"));
    assert_eq!(
        undelete("/a/b"),
        Ok(Request::Undelete(UndeleteParts { key: key("a/b"), id: None, target: key("a/b") }))
    );
    let parts = UndeleteParts { key: key("a"), id: Some(StreamId(7)), target: key("b c") };
    assert_eq!(undelete("/a?id=7&as=b+c"), Ok(Request::Undelete(parts)));
    assert_eq!(["", "/", "/a?as=b/bootstrap"].map(undelete), [const { Err("invalid_name") }; 3]);
    assert_eq!(["/a?id=x", "/a?id=-1", "/a?id=1&id=2", "/a?as="].map(undelete), [const { Err("invalid_query") }; 4]);
}
