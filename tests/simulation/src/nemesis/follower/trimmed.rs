//! A stream whose trim and last append a follower misses, and what its readers must get. The random load rarely trims
//! a stream within the records of that follower and then reads it there.

use std::cell::OnceCell;
use std::io;
use std::rc::Rc;
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::sleep;
use turmoil::net::TcpStream;

use super::{GATEWAY, SERVED_MAX};
use crate::simulation::World;
use crate::{gateway, network};

const BUCKET: &str = "/lagging";
const LAST_MESSAGE: &str = r#""after the trim""#;
/// The client leaves an event stream after this.
const UP_TO_DATE: &str = r#""upToDate":true"#;
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The errors of its methods are violations.
pub(super) struct TrimmedStream {
    name: String,
    /// The offset of its second message, where it begins after the trim.
    second: String,
}

impl TrimmedStream {
    /// Creates the stream with two messages.
    pub(super) fn create(world: &mut World, name: String) -> Result<TrimmedStream, String> {
        request(world, &format!("PUT {BUCKET}"), "")?;
        let created = request(world, &format!("PUT {BUCKET}/{name}"), "1")?;
        let second = created.lines().find_map(|line| line.strip_prefix("stream-next-offset: "));
        let second = second.ok_or_else(|| format!("no offset in {created}"))?.to_owned();
        request(world, &format!("POST {BUCKET}/{name}"), "2")?;
        Ok(TrimmedStream { name, second })
    }

    pub(super) fn trim_and_append(&self, world: &mut World) -> Result<(), String> {
        let TrimmedStream { name, second } = self;
        request(world, &format!("DELETE {BUCKET}/{name}?before={second}"), "")?;
        request(world, &format!("POST {BUCKET}/{name}"), LAST_MESSAGE)?;
        Ok(())
    }

    pub(super) fn check_reads(&self, world: &mut World) -> Result<(), String> {
        let TrimmedStream { name, second } = self;
        let events = request(world, &format!("GET {BUCKET}?live=sse&stream={name}&after=start"), "")?;
        if !events.contains("event: trimmed") || !events.contains(LAST_MESSAGE) {
            return Err(format!("a reader of many streams missed a trim or an append: {events}"));
        }
        if events.split("\n\n").any(|event| event.contains("event: created") && event.contains(second)) {
            return Err(format!("a reader of many streams got a trim as a creation: {events}"));
        }
        let page = request(world, &format!("GET {BUCKET}/{name}?offset={second}"), "")?;
        if page.contains("stream-up-to-date: true") && !page.contains(LAST_MESSAGE) {
            return Err(format!("a page is up to date without the last append: {page}"));
        }
        Ok(())
    }
}

/// Repeats a request until it succeeds, while the simulation goes on. Returns the head and the body of the response.
fn request(world: &mut World, line: &str, body: &str) -> Result<String, String> {
    // With HTTP/1.0, a response has no chunks and ends with the connection.
    let text =
        format!("{line} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}", body.len());
    let success = Rc::new(OnceCell::new());
    let report = success.clone();
    let host = format!("client-{}", world.sim.elapsed().as_micros());
    world.sim.client(host, async move {
        let mut response = exchange(&text).await?;
        while !is_complete_success(&response) {
            sleep(RETRY_PAUSE).await;
            response = exchange(&text).await?;
        }
        Ok(report.set(response)?)
    });
    world.step_until(SERVED_MAX, |_, _| success.get().is_some());
    success.get().cloned().ok_or_else(|| format!("{line} did not succeed within {SERVED_MAX:?}"))
}

fn is_complete_success(response: &str) -> bool {
    let has_ended_early = response.contains("text/event-stream") && !response.contains(UP_TO_DATE);
    response.starts_with("HTTP/1.0 2") && !has_ended_early
}

async fn exchange(request: &str) -> io::Result<String> {
    let mut socket = TcpStream::connect(network::address(&gateway::host(GATEWAY))).await?;
    socket.write_all(request.as_bytes()).await?;
    let mut bytes = Vec::new();
    loop {
        let count = socket.read_buf(&mut bytes).await?;
        let response = String::from_utf8_lossy(&bytes);
        if count == 0 || response.contains(UP_TO_DATE) {
            return Ok(response.into_owned());
        }
    }
}
