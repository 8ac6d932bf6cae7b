//! A server for tests that sends given responses in order, and remembers the requests.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use crate::Client;

/// The server. Each response ends its connection, unless it comes from [`then_silent`].
pub(crate) struct Scripted {
    pub(crate) client: Client,
    requests: Arc<Mutex<Vec<String>>>,
}

/// The response after the last one of the script.
const OVER: &str = r#"{"error":{"code":"over","message":"the script has no more responses","retry":"no"}}"#;
/// Marks the end of a response after which the connection stays open.
const SILENT: char = '\0';

impl Scripted {
    pub(crate) async fn start(responses: impl IntoIterator<Item = String>) -> Scripted {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let requests = Arc::new(Mutex::new(Vec::new()));
        let mut responses = responses.into_iter().collect::<Vec<_>>().into_iter();
        let seen = requests.clone();
        tokio::spawn(async move {
            let mut silent = Vec::new();
            while let Ok((mut socket, _)) = listener.accept().await {
                let Some(request) = read(&mut socket).await else { continue };
                seen.lock().expect("a lock").push(request);
                let response = responses.next().unwrap_or_else(|| response(500, &[], OVER));
                let _ = socket.write_all(response.trim_end_matches(SILENT).as_bytes()).await;
                if response.ends_with(SILENT) {
                    silent.push(socket);
                } else {
                    let _ = socket.shutdown().await;
                }
            }
        });
        Scripted { client: Client::new(&url).expect("a client"), requests }
    }

    /// The method and the path of each request, without the common beginning.
    pub(crate) fn requests(&self) -> Vec<String> {
        let requests = self.requests.lock().expect("a lock").clone();
        let line = |head: &String| head.lines().next().unwrap_or_default().replace(" HTTP/1.1", "");
        requests.iter().map(|head| line(head).replace("/v1/stream/", "")).collect()
    }

    /// The bodies of the requests that have one.
    pub(crate) fn bodies(&self) -> Vec<String> {
        let requests = self.requests.lock().expect("a lock").clone();
        let body =
            |request: &String| request.split_once("\r\n\r\n").map_or_else(String::new, |(_, body)| body.to_owned());
        requests.iter().map(body).filter(|body| !body.is_empty()).collect()
    }

    /// The tokens of the requests.
    pub(crate) fn tokens(&self) -> Vec<String> {
        let requests = self.requests.lock().expect("a lock").clone();
        let token =
            |head: &String| head.lines().find_map(|line| Some(line.strip_prefix("authorization: Bearer ")?.to_owned()));
        requests.iter().map(|head| token(head).unwrap_or_default()).collect()
    }
}

/// The head of a request, and its body.
async fn read(socket: &mut TcpStream) -> Option<String> {
    let mut request = Vec::new();
    while !request.ends_with(b"\r\n\r\n") {
        request.push(socket.read_u8().await.ok()?);
    }
    let head = String::from_utf8(request).ok()?;
    let length = head.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = vec![0; length.unwrap_or(0)];
    socket.read_exact(&mut body).await.ok()?;
    Some(head + &String::from_utf8(body).ok()?)
}

/// A response with headers like `name: value`.
pub(crate) fn response(status: u16, headers: &[&str], body: &str) -> String {
    let headers: String = headers.iter().map(|header| format!("{header}\r\n")).collect();
    format!("HTTP/1.1 {status} Status\r\ncontent-length: {}\r\nconnection: close\r\n{headers}\r\n{body}", body.len())
}

/// Sends this text, and then keeps the connection open without reading or writing.
pub(crate) fn then_silent(text: &str) -> String {
    format!("{text}{SILENT}")
}

/// Fails before the long timeouts of the library could end the wait.
pub(crate) async fn soon<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(40), work).await.expect("the client is frozen")
}

/// The cases that all client libraries share.
pub(crate) fn vectors(name: &str) -> Value {
    let path = format!("{}/../testing/vectors/{name}.json", env!("CARGO_MANIFEST_DIR"));
    let vectors: Value = serde_json::from_str(&std::fs::read_to_string(path).expect("the cases")).expect("JSON");
    assert!(vectors["cases"].as_array().is_some_and(|cases| !cases.is_empty()));
    vectors
}

/// A response as these cases describe it.
pub(crate) fn described(found: &Value) -> String {
    let headers = found["headers"].as_object().expect("headers").iter();
    let headers: Vec<String> =
        headers.map(|(name, value)| format!("{name}: {}", value.as_str().expect("text"))).collect();
    let body = found["body"].as_str().map_or_else(|| found["body"].to_string(), str::to_owned);
    let status = found["status"].as_u64().and_then(|status| u16::try_from(status).ok()).expect("a status");
    response(status, &headers.iter().map(String::as_str).collect::<Vec<_>>(), &body)
}

/// An error response.
pub(crate) fn error(status: u16, code: &str) -> String {
    response(status, &[], &format!(r#"{{"error":{{"code":"{code}","message":"a message","retry":"no"}}}}"#))
}

/// A response with records: their data, at the offsets from `first` on. The stream ends after them.
pub(crate) fn records(first: u32, data: &[&str]) -> String {
    let lines: String = data.iter().zip(first..).map(|(data, at)| record(at, data) + "\n").collect();
    let next = format!("stream-next-offset: {}", first as usize + data.len());
    response(200, &["content-type: application/x-ndjson", &next, "stream-up-to-date: true"], &lines)
}

pub(crate) fn record(at: u32, data: &str) -> String {
    format!(r#"{{"offset":"{at}","next":"{}","time":"1970-01-01T00:00:0{at}Z","data":{data}}}"#, at + 1)
}

/// A response with server-sent events: types and data, with ids from `first` on.
pub(crate) fn events(first: u32, events: &[(&str, String)]) -> String {
    let event = |((kind, data), id): (&(&str, String), u32)| format!("event: {kind}\ndata: {data}\nid: {id}\n\n");
    let body: String = events.iter().zip(first..).map(event).collect();
    response(200, &["content-type: text/event-stream"], &body)
}
