//! One page follows 1,000 streams on one connection with a plain `EventSource`, while every process is restarted. It shows
//! every event exactly once.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use ursula_tests::{Cluster, Member, Options, Proxy, eventually};

use super::{ask, browse, chromium};

const STREAMS: usize = 1000;
/// Time between two appends of each of the writers.
const PAUSE: Duration = Duration::from_millis(20);
const WRITERS: usize = 4;
/// Time between restarts.
const CALM: Duration = Duration::from_secs(1);

/// Shows each message as `stream:number`. A repeated event has a position that the page knows already. The page reports all that
/// it has shown when a message says so.
const SCRIPT: &str = r#"<!doctype html><script>
const seen = {}, shown = {}
let connections = 0
const source = new EventSource("/default?live=sse&prefix=many/")
source.onopen = () => fetch("/default/opened", { method: "POST", headers: { "Content-Type": "application/json" }, body: `${++connections}` })
source.addEventListener("data", (event) => {
  const { stream, next, data } = JSON.parse(event.data)
  if (next <= seen[stream]) return
  seen[stream] = next
  ;(shown[stream] ||= []).push(data)
})
source.addEventListener("deleted", () => {
  fetch("/default/shown", { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(shown) })
})
</script>"#;

#[test]
#[ignore = "needs a browser"]
fn a_page_shows_every_event_of_many_streams_once() {
    let Some(chromium) = chromium() else {
        println!("left out: there is no Chromium on PATH");
        return;
    };
    let mut cluster = Cluster::start(Options::default());
    let link = Arc::default();
    let proxy = Proxy::start(move |_| Some(Arc::clone(&link)));
    let lead = |cluster: &Cluster| {
        let gateways = cluster.gateways().into_iter().flatten().map(|address| address.parse().expect("an address"));
        proxy.lead_to(&gateways.collect::<Vec<_>>());
    };
    lead(&cluster);
    let front = format!("http://{}", proxy.address());
    let json = ("Content-Type", "application/json");
    ask(&front, "PUT", "/default/page", &[("Content-Type", "text/html")], SCRIPT);
    for name in ["opened", "shown", "many/end"] {
        ask(&front, "PUT", &format!("/default/{name}"), &[json], "");
    }
    for stream in 0..STREAMS {
        ask(&front, "PUT", &format!("/default/many/{stream}"), &[json], "");
    }
    let (_profile, browser) = browse(&chromium, &[], &format!("{front}/default/page"));
    eventually("the page to open its connection", || {
        assert!(browser.try_wait().is_none(), "{}", browser.output());
        (ask(&front, "GET", "/default/opened", &[], "").text() != "[]").then_some(())
    });
    let stop = AtomicBool::new(false);
    thread::scope(|scope| {
        let write = |writer: usize| {
            let (front, stop) = (&front, &stop);
            scope.spawn(move || {
                // Each writer has streams of its own, and numbers the messages of each.
                for number in 0.. {
                    for stream in (writer..STREAMS).step_by(WRITERS) {
                        let seq = number.to_string();
                        let producer = [json, ("Producer-Id", "w"), ("Producer-Epoch", "0"), ("Producer-Seq", &*seq)];
                        ask(front, "POST", &format!("/default/many/{stream}"), &producer, &seq);
                        if stop.load(Ordering::Relaxed) {
                            return;
                        }
                        thread::sleep(PAUSE);
                    }
                }
            })
        };
        let writers: Vec<_> = (0..WRITERS).map(write).collect();
        thread::sleep(CALM);
        for member in cluster.members() {
            match member {
                Member::Gateway(_) => cluster.stop(member),
                Member::Node(_) => cluster.kill(member),
            }
            lead(&cluster);
            thread::sleep(CALM);
            cluster.start_member(member);
            lead(&cluster);
            cluster.wait_until_ready();
            thread::sleep(CALM);
        }
        stop.store(true, Ordering::Relaxed);
        writers.into_iter().for_each(|writer| writer.join().expect("no panic"));
    });
    let stored = |stream: &str| ask(&front, "GET", &format!("/default/many/{stream}"), &[], "").text();
    // The page answers each deletion with all that it has shown.
    let mut report = 0;
    let shown = eventually("the page to show every event", || {
        assert!(browser.try_wait().is_none(), "{}", browser.output());
        ask(&front, "DELETE", "/default/many/end", &[], "");
        ask(&front, "PUT", "/default/many/end", &[json], "");
        let reports: serde_json::Value =
            serde_json::from_str(&ask(&front, "GET", "/default/shown", &[], "").text()).expect("JSON");
        let newest = reports.as_array().filter(|all| all.len() > report)?.last()?.clone();
        report += 1;
        let is_complete = (0..STREAMS).map(|stream| stream.to_string()).all(|stream| {
            let shown = newest.get(format!("many/{stream}")).map_or_else(|| "[]".to_owned(), ToString::to_string);
            shown == stored(&stream)
        });
        is_complete.then_some(newest)
    });
    assert!(shown.as_object().is_some_and(|streams| !streams.is_empty()));
    browser.kill();
}
