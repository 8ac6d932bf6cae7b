//! The requests that change a lifetime or a retention.

use super::{Request, TEXT, request};

pub(super) fn all() -> Vec<Request> {
    let mut requests = vec![
        request("createStream", "/shop/changed", 201).with(TEXT),
        request("changeRetention", "/shop/__ds/retention?stream=changed&ttl=6000", 409),
    ];

    for operation in ["previewRetention", "checkRetentionPreview", "changeRetention"] {
        let ask = |query: &str, status| request(operation, &format!("/shop/__ds/retention?{query}"), status);
        requests.extend([
            ask("prefix=chang&open-ended=true&max-age=6000&max-bytes=9000&confirm=true&lose-state=true", 200),
            ask("stream=changed&expires-at=2100-01-01T00:00:00Z&confirm=true", 200),
            ask("all=true&ttl=none&limit=1&after=ch", 200),
            ask("stream=missing&ttl=none", 404),
        ]);
    }
    requests
}
