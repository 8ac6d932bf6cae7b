//! The links of nodes with several cores.

use std::sync::atomic::AtomicUsize;

use tokio::runtime::{Builder, Handle};
use tokio::task::LocalSet;
use ursula_common::task::spawn_local;

use super::*;

/// How a request has reached its core.
#[derive(Debug, PartialEq, Eq)]
enum Way {
    Link,
    Mailbox,
}

/// Stands in for a core, which refuses each request with its number and the way.
async fn run_core(core: usize, mut mailbox: mpsc::Receiver<Request>) {
    let refuse = move |request: InboundRequest, way: Way| request.reply.refuse(Reason::Busy, format!("{core} {way:?}"));

    while let Some(request) = mailbox.recv().await {
        match request {
            Request::Link(start) => start(Box::new(move |request| refuse(request, Way::Link))),
            Request::Peers(requests) => requests.into_iter().for_each(|request| refuse(request, Way::Mailbox)),
            _ => panic!("no request of another node"),
        }
    }
}

/// Sends a request for groups 1 and 2 from a node with `cores` cores to a node with two. All connections arrive on the thread of its
/// first core. Returns the replies, and the number of connections.
async fn ask_both_groups(cores: usize) -> (Vec<String>, usize) {
    let other_thread = Builder::new_current_thread().build().expect("a runtime");
    let threads = Workers::new(vec![Handle::current(), other_thread.handle().clone()]);
    let two = Peers::new(NodeId(2), 20, Some(CLUSTER), threads, Metrics::new(2).expect("metrics"));
    two.set_cores(2);

    let start_core = |core| {
        let (sender, mailbox) = mpsc::channel(128);
        spawn_local(run_core(core, mailbox));
        sender
    };
    let service = PeerService::new(two, Directory::new(4, vec![start_core(0), start_core(1)]), true);

    let connections = Arc::new(AtomicUsize::new(0));
    let counted = connections.clone();
    let connect = Arc::new(move |_: &str| {
        counted.fetch_add(1, Ordering::Relaxed);
        Ok(local(peer_server(service.clone())))
    });
    let one = node(1, 10, Some(CLUSTER)).peers;
    one.set_cores(cores);
    one.set(NodeId(2), PeerAddress::remote("two:1", 20, connect).expect("an address"));

    let mut replies = Vec::new();
    for group in [GroupId(1), GroupId(2)] {
        let link = one.link(NodeId(2), group, Priority::Bulk).expect("a link");
        let reply = link.send(group, ballot(1), link.reserve(0).await).await;
        let Err(PeerError::Refused { sentence, .. }) = reply else { panic!("no core has replied: {reply:?}") };
        replies.push(sentence.to_string());
    }

    other_thread.shutdown_background();
    (replies, connections.load(Ordering::Relaxed))
}

#[tokio::test(start_paused = true)]
async fn each_core_reads_its_link_also_if_no_connection_reaches_its_thread() {
    let (replies, connections) = LocalSet::new().run_until(ask_both_groups(2)).await;

    assert_eq!(replies, ["1 Link", "0 Link"]);
    assert_eq!(connections, 3 + 8, "for unary calls, votes and the first core, and all attempts of the second one");
}

#[tokio::test(start_paused = true)]
async fn a_link_with_the_groups_of_several_cores_uses_their_mailboxes() {
    let (replies, connections) = LocalSet::new().run_until(ask_both_groups(1)).await;

    assert_eq!(replies, ["1 Mailbox", "0 Mailbox"]);
    assert_eq!(connections, 3);
}
