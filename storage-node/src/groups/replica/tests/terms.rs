//! A leader is deposed during each kind of its work. The replica goes on committing, so an op of the old term would count.

use tokio::time::sleep;
use ursula_cold::pack::PackId;
use ursula_cold::store::fault::{Fault, FaultStore};
use ursula_common::verb::{
    Allotment, ChangeTimer, ClusterQuota, PurgeStep, SetAllotment, Timer, TimerChange, TimerTime,
};

use super::*;
use crate::groups::leader::upload;

/// The interval at which a core maintains its leaders.
const TICK: Duration = Duration::from_millis(100);

impl World {
    /// Commits all queued ops.
    async fn commit_queue(&self) {
        while self.group.queue_len() > 0 {
            self.group.propose(self.group.take_batch(), self.group.time_of_next_entry().await).await;
        }
    }

    /// Commits an op. Its reply may still be held.
    async fn commit(&self, op: Op) -> oneshot::Receiver<OpResult> {
        let answer = self.enqueue(op);
        self.commit_queue().await;
        answer
    }

    /// Lets the leader work until it has queued such an op.
    async fn work_until(&self, is_wanted: impl Fn(&Op) -> bool) {
        for _ in 0..1000 {
            if self.group.queue.borrow().ops().any(&is_wanted) {
                return;
            }
            self.commit_queue().await;
            self.leader().maintain(true, &[]);
            sleep(TICK).await;
        }
        panic!("the leader does not queue the op");
    }

    fn entries(&self) -> String {
        let metrics = self.group.metrics.registry.render();
        metrics.lines().find(|line| line.starts_with("ursula_node_batch_ops_count")).expect("a count").to_owned()
    }

    /// Ends the term, and checks that nothing of it is proposed or kept.
    async fn depose(&self) {
        let (leader, entries) = (Rc::downgrade(&self.leader()), self.entries());
        self.group.end_term();

        self.serve();
        sleep(Duration::from_secs(60)).await;
        assert_eq!(self.entries(), entries, "work of the old term was proposed");
        assert_eq!(self.group.queue_len(), 0);
        assert!(leader.upgrade().is_none(), "a task of the old term still runs");
    }

    async fn install_bucket(&self, install: fn(BucketStep) -> Op, ack: Ack) -> StreamKey {
        let bucket = BucketName::parse("tenant").expect("a name");
        let step = BucketStep { bucket: bucket.clone(), order: 9, ack, keep_deleted: None, default_ttl: None };
        assert!(matches!(self.commit(install(step)).await.await, Ok(Ok(_))));
        StreamKey { bucket, name: key().name }
    }
}

fn create_at(key: StreamKey) -> Op {
    let Op::Create(plain) = create(Lifetime::Forever) else { unreachable!() };
    Op::Create(Create { key, ..plain })
}

#[tokio::test(start_paused = true)]
async fn during_the_maintenance() {
    with_group(usize::MAX, async |world| {
        world.commit(create(Lifetime::Ttl(10))).await;
        world.clock.advance(Duration::from_secs(10));

        world.work_until(|op| *op == Op::Expire).await;
        world.depose().await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn while_a_timer_fires() {
    with_group(usize::MAX, async |world| {
        world.commit(create(Lifetime::Forever)).await;
        let time = TimerTime::After(1000);
        let timer =
            Timer { id: "end".into(), time, body: Bytes::new(), attributes: None, close: true, condition: None };
        let change = TimerChange::Set(timer);
        let set = ChangeTimer { key: key(), change, content_type: None, idempotency_key: None, producer: None };
        assert!(matches!(world.commit(Op::ChangeTimer(set.into())).await.await, Ok(Ok(_))));
        world.clock.advance(Duration::from_secs(2));

        world.work_until(|op| matches!(op, Op::FireTimer(_))).await;
        world.depose().await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn while_a_message_is_in_flight() {
    with_group(usize::MAX, async |mut world| {
        let answer = world.commit(outbox::fork()).await;
        let (_, reply) = world.message().await;

        world.depose().await;
        assert_eq!(answer.await, Ok(Err(Error::OutcomeUnknown)));
        assert!(reply.is_closed());
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn before_the_reply_to_a_message_is_proposed() {
    with_group(usize::MAX, async |mut world| {
        let answer = world.commit(outbox::fork()).await;
        world.answer_message(Err(Error::ForkSourceNotFound)).await;

        world.work_until(|op| matches!(op, Op::SagaStep(_))).await;
        world.depose().await;
        assert_eq!(answer.await, Ok(Err(Error::OutcomeUnknown)));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn while_an_op_waits_for_an_allotment() {
    with_group(usize::MAX, async |mut world| {
        let key = world.install_bucket(Op::InstallLimitedBucket, Ack::Quorum).await;
        let (bucket, quota) = (key.bucket.clone(), ClusterQuota::Streams);
        let allotment = Allotment { order: 10, amount: Some(0) };
        world.commit(Op::SetAllotment(SetAllotment { bucket, quota, allotment })).await;

        let answer = world.commit(create_at(key)).await;
        world.answer_message(Ok(Reply::Allotment(Allotment { order: 11, amount: Some(5) }))).await;
        sleep(Duration::from_millis(1)).await;

        world.work_until(|op| matches!(op, Op::SetAllotment(_))).await;
        world.depose().await;
        assert_eq!(answer.await, Ok(Err(Error::NOT_HERE)));
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn while_a_rule_starts() {
    with_group(usize::MAX, async |world| {
        world.work_until(|op| matches!(op, Op::Maintenance(_))).await;
        world.depose().await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn the_first_entry_begins_all_rules() {
    with_group(usize::MAX, async |world| {
        assert!(matches!(world.group.missing_rules()[..], [Op::Maintenance(_), Op::EvictProducers]));

        world.commit(create(Lifetime::Forever)).await;
        assert_eq!(world.group.missing_rules(), []);
    })
    .await;
}

/// Otherwise a restore could not tell which of several packs with one number counts.
#[tokio::test(start_paused = true)]
async fn before_a_pack_is_committed() {
    with_store(Arc::new(MemoryStore::default()), async |world| {
        world.commit(Op::EnableOffload).await;
        let key = world.install_bucket(Op::InstallBucket, Ack::Offloaded).await;
        let answer = world.commit(create_at(key)).await;

        world.work_until(|op| matches!(op, Op::CommitPack(_))).await;
        world.depose().await;
        assert_eq!(answer.await, Ok(Err(Error::OutcomeUnknown)), "only the next leader knows what is offloaded");
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_upload_without_a_commit_is_replaced_after_its_stream_is_deleted() {
    with_store(Arc::new(MemoryStore::default()), async |world| {
        let is_commit = |op: &Op| matches!(op, Op::CommitPack(_));
        world.work_until(is_commit).await;
        world.commit(create(Lifetime::Forever)).await;

        world.work_until(is_commit).await;
        drop(world.group.take_batch());
        world.commit(Op::Delete(key())).await;

        world.work_until(is_commit).await;
        world.commit_queue().await;
        assert_eq!(world.group.state.borrow().streams().catalogue().expect("packs").count(), 2);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn while_the_store_is_purged() {
    with_store(Arc::new(MemoryStore::default()), async |world| {
        world.commit(create(Lifetime::Forever)).await;
        world.work_until(|op| matches!(op, Op::CommitPack(_))).await;
        world.group.mark(Millis(1000), true, None);

        world.work_until(|op| matches!(op, Op::Purge(PurgeStep::Rewritten(_)))).await;
        world.depose().await;
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn during_an_upload_which_still_ends() {
    with_group(usize::MAX, async |world| {
        world.commit(create(Lifetime::Forever)).await;
        let store = Arc::new(FaultStore::new(Arc::new(MemoryStore::default())));
        let (object_store, id) = (object_store(store.clone()), PackId { group: GROUP, first: 1, last: 1, nonce: 1 });

        // The upload waits for its second attempt.
        store.plan([Some(Fault::Refused)]);
        world.leader().spawn(async move {
            drop(upload(&object_store, id, Bytes::from_static(b"pack"), ()).await);
            panic!("the task has outlived its term");
        });
        while !store.is_calm() {
            tokio::task::yield_now().await;
        }

        world.depose().await;
        assert_eq!(store.size(&id.name()).await.expect("the object"), 4);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn by_raft() {
    with_group(usize::MAX, async |mut world| {
        let answer = world.commit(outbox::fork()).await;
        let _in_flight = world.message().await;

        world.group.replica.stop().await;
        assert_eq!(answer.await, Ok(Err(Error::OutcomeUnknown)));
        assert!(world.group.leader().is_none());
    })
    .await;
}
