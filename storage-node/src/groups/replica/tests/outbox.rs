//! Messages to another group, which the test plays: each is retried until its reply is applied.

use ursula_common::verb::ForkFrom;

use super::*;

impl World {
    /// Whether the outbox sends nothing, even when it looks again.
    async fn is_silent(&mut self) -> bool {
        self.leader().send_unanswered_messages();
        for _ in 0..10 {
            yield_now().await;
        }
        self.messages.try_recv().is_err()
    }
}

fn key(name: &str) -> StreamKey {
    StreamKey::parse("default", name).expect("a name")
}

pub(super) fn fork() -> Op {
    Op::Create(Create {
        key: key("fork"),
        content_type: None,
        lifetime: Lifetime::Forever,
        closed: false,
        body: Default::default(),
        fork: Some(Box::new(ForkFrom { source: key("source"), offset: None, sub_offset: 0 })),
        numbered: true,
        trimmed_bytes: 0,
        attributes: None,
        retention: Retention::default(),
    })
}

#[tokio::test]
async fn retries_a_message_until_the_other_group_accepts_it() {
    with_group(usize::MAX, async |mut world| {
        world.serve();
        let answer = world.enqueue(fork());
        let (op, reply) = world.message().await;
        assert!(matches!(&op, Op::AcquireFork(acquire) if acquire.fork_ref.source == key("source")));
        assert!(world.is_silent().await, "it is under way");
        reply.send(Err(Error::NOT_HERE)).expect("the leader waits");
        for refusal in [Error::Overloaded, Error::OutcomeUnknown, Error::Unavailable] {
            assert_eq!(world.answer_message(Err(refusal)).await, op, "the same message");
        }
        world.answer_message(Err(Error::ForkSourceNotFound)).await;
        assert_eq!(answer.await, Ok(Err(Error::ForkSourceNotFound)));
    })
    .await;
}

#[tokio::test]
async fn resends_a_message_after_a_lost_reply() {
    with_group(usize::MAX, async |mut world| {
        let served = world.serve();
        let mut answer = world.enqueue(fork());
        let (_, reply) = world.message().await;
        // The reply finds a full queue.
        served.abort();
        while world.leader().enqueue(Op::Delete(key("nothing"))) {}
        reply.send(Err(Error::ForkSourceNotFound)).expect("the leader waits");
        for _ in 0..10 {
            yield_now().await;
        }
        assert!(answer.try_recv().is_err());
        world.serve();
        while world.group.queue_len() > 0 {
            yield_now().await;
        }
        world.leader().send_unanswered_messages();
        world.answer_message(Err(Error::ForkSourceNotFound)).await;
        assert_eq!(answer.await, Ok(Err(Error::ForkSourceNotFound)));
        assert!(world.leader().messages_in_flight.borrow().len() <= 1, "what was answered is forgotten");
    })
    .await;
}
