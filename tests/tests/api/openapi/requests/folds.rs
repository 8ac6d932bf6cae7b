//! The requests for folds, states and previews.

use super::{JSON, Request, request};

pub(super) fn all() -> Vec<Request> {
    let push = |name: &str, status| request("pushFold", &format!("/shop/__ds/folds/{name}"), status);
    let mut requests = vec![
        push("sum?prefix=kept", 201).with("Content-Encoding: identity").body("sum"),
        push("sum?prefix=kept", 200).body("sum"),
        push("other?prefix=kept", 409).body("count"),
        push("other?prefix=", 400).body("average"),
        push("offered?opt-in=true", 201).body("count"),
        request("createStream", "/shop/choosing", 201).with(JSON).with("Stream-Fold: offered"),
        request("describeStream", "/shop/choosing", 200),
        request("pushFold", "/missing/__ds/folds/sum?prefix=", 404).body("sum"),
        request("createStream", "/shop/kept-closed", 201).with(JSON).with("Stream-Closed: true").body("[1,2]"),
        request("createStream", "/shop/kept-wrong", 201).with(JSON).body("[1,\"two\"]"),
        request("readState", "/shop/__ds/state/kept-closed?live=sse&patch=true&heartbeat=idle", 200),
        request("describeState", "/shop/__ds/state/kept-closed?live=sse&patch=true&heartbeat=idle", 200),
        request("createStream", "/shop/lacking", 201).with(JSON).with("Stream-Retention-Max-Bytes: 1").body("[1]"),
        request("append", "/shop/lacking", 204).with(JSON).body("[\"two\"]"),
        push("skipping?prefix=lacking&skip-refused=true", 201).body("sum"),
        request("readState", "/shop/__ds/state/lacking?partial=true", 200),
    ];
    for operation in ["listFolds", "checkFolds"] {
        requests.push(request(operation, "/shop/__ds/folds", 200));
        requests.push(request(operation, "/missing/__ds/folds", 404));
    }
    for operation in ["describeFold", "checkFold"] {
        requests.push(request(operation, "/shop/__ds/folds/sum", 200));
        requests.push(request(operation, "/shop/__ds/folds/none", 404));
    }
    for operation in ["readState", "describeState"] {
        requests.push(request(operation, "/shop/__ds/state/kept-closed", 200));
        requests.push(request(operation, "/shop/__ds/state/kept-closed", 304).with("If-None-Match: <etag>"));
        requests.push(request(operation, "/shop/__ds/state/kept-wrong?offset=now&partial=true", 200));
        requests.push(request(operation, "/shop/__ds/state/kept-wrong", 409));
        requests.push(request(operation, "/shop/__ds/state/kept?at=2100-01-31T12:00:00Z", 200));
        requests.push(request(operation, "/shop/__ds/state/missing", 404));
    }
    for operation in ["previewFold", "describePreview"] {
        let preview = |rest: &str, status| request(operation, &format!("/shop/__ds/preview/{rest}"), status);
        requests.extend([
            preview("kept-closed?fold=count", 200),
            preview("kept-closed?fold=count", 304).with("If-None-Match: <etag>"),
            preview("kept-wrong?fold=sum&offset=now&partial=true", 200),
            preview("kept-wrong?fold=sum", 409),
            preview("kept-wrong?fold=sum&skip-refused=true&at=2100-01-31T12:00:00Z", 200),
            preview("kept?fold=average", 400),
            preview("missing?fold=count", 404),
        ]);
    }
    requests.push(request("removeFold", "/shop/__ds/folds/sum", 204));
    requests.push(request("removeFold", "/shop/__ds/folds/sum", 404));
    requests
}
