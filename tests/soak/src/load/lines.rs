//! One request that appends to many streams. Its results become the responses that plain appends would have had.

use serde_json::Value;
use ursula_tests::{Head, Response};

use crate::answer::Answer;
use crate::client::{Client, Failure, Request};
use crate::load::PATIENCE;

/// The members of a result, and the headers that they stand for.
const HEADERS: [(&str, &str); 2] = [("next_offset", "stream-next-offset"), ("closed", "stream-closed")];

/// Sends lines to the streams below `root`, and returns the outcome of each. With a `wait`, late lines have none.
pub(super) async fn send(
    client: &mut Client,
    root: &str,
    lines: &[Value],
    wait_ms: Option<u64>,
) -> Vec<Option<Answer>> {
    let query = wait_ms.map(|ms| format!("?wait={ms}")).unwrap_or_default();
    let (path, body): (_, String) =
        (format!("{root}/__ds/append{query}"), lines.iter().map(|line| format!("{line}\n")).collect());
    let request = Request { body: body.as_bytes(), ..Request::new("POST", &path) };
    let all = |answer: &dyn Fn() -> Answer| lines.iter().map(|_| Some(answer())).collect();
    let text = match client.request(&request, PATIENCE).await {
        Ok(response) if response.status == 200 => response.text(),
        Ok(response) => return all(&|| Answer::of(Ok(response.clone()))),
        Err(Failure::NotSent) => return all(&|| Answer::of(Err(Failure::NotSent))),
        Err(Failure::Lost) => return all(&|| Answer::Unknown),
    };
    let mut results = text.lines().map(|line| serde_json::from_str::<Value>(line).unwrap_or_default()).peekable();
    let answer = |number: usize| match results.next_if(|result| result["line"] == number) {
        Some(result) => Some(Answer::of(Ok(response(&result)))),
        None => wait_ms.is_none().then(|| Answer::Other(format!("no result for line {number}: {text}"))),
    };
    let answers = (1..=lines.len()).map(answer).collect();
    if results.next().is_some() { all(&|| Answer::Other(format!("results out of order: {text}"))) } else { answers }
}

fn response(result: &Value) -> Response {
    let status = result["status"].as_u64().unwrap_or_default() as u16;
    let text = |value: &Value| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let headers = HEADERS.iter().filter_map(|(member, name)| Some(((*name).to_owned(), text(result.get(member)?))));
    let Value::Object(error) = &result["error"] else {
        return Response { status, head: Head { status, headers: headers.collect() }, body: Vec::new() };
    };
    let body = format!(r#"{{"error":{{"code":{},"message":{}}}}}"#, error["code"], error["message"]);
    Response { status, head: Head { status, headers: headers.collect() }, body: body.into() }
}
