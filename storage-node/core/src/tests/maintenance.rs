//! Maintenance in batches: a random walk beside a group that does all of it at once, and the work of commands and lists
//! among many streams.

mod bounds;
mod settings;

use std::collections::BTreeMap;

use ursula_common::packs::PackRef;
use ursula_common::selection::Part;
use ursula_common::verb::{
    Ack, BucketStep, ClusterQuota, CollectAllotment, Create, Incarnation, Lifetime, Op, PurgeStep,
};
use ursula_common::{Error, GroupId, Millis, StreamId, StreamKey, StreamName};

use super::dice::{Dice, run_walks};
use super::world::*;
use crate::{Answer, Deletion, StoredQuery};

const GROUP: GroupId = GroupId(1);
const BUCKETS: [&str; 3] = ["before", "default", "later"];

fn step(name: &str, order: u64, keep_deleted: Option<u32>) -> BucketStep {
    BucketStep { bucket: bucket(name), order, ack: Ack::Quorum, keep_deleted, default_ttl: None }
}

fn collect(name: &str, quota: ClusterQuota) -> Op {
    Op::CollectAllotment(CollectAllotment { bucket: bucket(name), quota, order: 1 << 20 })
}

struct Walk {
    world: World,
    /// Never gets [`Op::Maintenance`].
    model: World,
    dice: Dice,
    order: u64,
    created: Vec<Incarnation>,
}

impl Walk {
    fn both(&mut self, op: Op) {
        let op = self.model.look_for_cut(op);
        assert_eq!(self.world.apply(GROUP, op.clone(), None), self.model.apply(GROUP, op.clone(), None), "{op:?}");
    }

    fn configure(&mut self, name: &str) {
        self.order += 1;
        let keep = self.dice.pick(&[None, Some(1), Some(3), Some(10), Some(60)]);
        self.both(Op::InstallBucket(step(name, self.order, keep)));
    }

    fn step(&mut self, has_level: bool) {
        let seconds = self.dice.pick(&[0.001, 0.001, 0.01, 0.25]);
        self.world.pass(seconds);
        self.model.pass(seconds);
        let bucket = self.dice.pick(&BUCKETS);
        let name = &format!("{bucket}:a{}", self.dice.below(8));
        match self.dice.below(100) {
            0..30 => {
                let lifetime = if self.dice.chance(30) { Lifetime::Ttl(2) } else { Lifetime::Forever };
                self.both(Op::Create(Create { lifetime, body: "new".into(), ..create(name) }));
                self.created.push(Incarnation { key: key(name), id: self.model.info(name).expect("it exists").id });
            }
            30..40 => self.both(Op::Append(append(name, "more"))),
            40..45 => self.both(trim(name, 3)),
            45..65 => self.both(delete(name)),
            65..75 if !self.created.is_empty() => {
                let index = self.dice.below(self.created.len() as u64) as usize;
                self.both(Op::Undelete(self.created[index].clone()));
            }
            75..81 => self.configure(bucket),
            81..84 => self.both(Op::Expire),
            84 => self.both(Op::Purge(PurgeStep::Mark(self.world.now))),
            85 if has_level => self.both(Op::EnableOffload),
            86..88 => self.pack(),
            _ if has_level => {
                let streams = 1 + self.dice.below(3) as u16;
                self.world.run(Op::Maintenance(streams)).expect("a batch");
            }
            _ => {}
        }
        assert_eq!(kept(&self.world, bucket), kept(&self.model, bucket));
        let state = self.world.state(GROUP);
        let lacks_bytes = state.all_streams().any(|(_, stream)| stream.not_offloaded_bytes() > 0);
        assert!(state.offload_lag().is_none_or(|lag| lag.bytes > 0 || !lacks_bytes), "the log would be trimmed");
    }

    fn pack(&mut self) {
        let Some(plan) = self.world.state(GROUP).view().plan_pack(1 << 20, 100) else { return };
        let ends: Vec<_> = plan.streams.iter().map(|planned| planned.end).collect();
        let pack = PackRef { first: plan.pack, last: plan.pack, nonce: 1, bytes: 1, hash: [7; 32] };
        self.world.run(Op::CommitPack(Box::new(plan.commit(pack, &ends)))).expect("committed");
    }

    /// Each batch makes progress, and the result is that of the model.
    fn finish(mut self) {
        self.both(Op::EnableOffload);
        for _ in 0..self.world.state(GROUP).stream_count + 3 * BUCKETS.len() {
            self.world.run(Op::Maintenance(3)).expect("a batch");
        }
        assert_eq!(self.world.state(GROUP).stats().maintenance_jobs, 0);
        for _ in 0..=self.world.state(GROUP).stream_count / 3 {
            self.both(Op::Expire);
        }
        assert_eq!(deadlines(&self.world), deadlines(&self.model));
        for name in BUCKETS {
            for quota in ClusterQuota::ALL {
                self.both(collect(name, quota));
            }
        }
        while self.world.state(GROUP).can_plan_pack() {
            self.pack();
        }
        assert!(self.world.state(GROUP).all_streams().all(|(_, stream)| stream.is_offloaded()));
    }
}

/// What a client can undelete.
fn kept(world: &World, name: &str) -> BTreeMap<StreamName, Deletion> {
    let query = StoredQuery { bucket: bucket(name), ..stored_query(Part::prefix(""), true) };
    let page = world.state(GROUP).view().list_stored(&query, world.now).expect("a list");
    page.streams.into_iter().filter_map(|stream| Some((stream.name, stream.deletion?))).collect()
}

fn deadlines(world: &World) -> BTreeMap<StreamKey, Option<Millis>> {
    world.state(GROUP).all_streams().map(|(key, stream)| (key, stream.deadline(Default::default()))).collect()
}

#[test]
#[ignore = "slow"]
fn batches_have_the_results_of_doing_all_at_once() {
    run_walks(2000, |seed| {
        let mut walk = Walk {
            world: World::with_tables(seed),
            model: World::new(),
            dice: Dice(seed),
            order: 0,
            created: Vec::new(),
        };
        for name in BUCKETS {
            walk.configure(name);
        }
        for step in 0..100 + walk.dice.below(400) {
            walk.step(step > 80);
        }
        walk.finish();
    });
}

/// Three streams, of which the first is counted.
fn counting() -> World {
    let mut world = World::new();
    for name in ["a1", "a2-secret", "a3"] {
        world.run(create(name)).expect("created");
    }
    world.run(Op::Maintenance(1)).expect("a batch");
    world
}

#[test]
fn a_first_quota_and_a_last_pack_wait_for_the_jobs() {
    let mut world = counting();
    world.run(Op::EnableOffload).expect("enabled");
    world.apply(GROUP, Op::StopWrites, None);
    assert_eq!(
        world.apply(GROUP, collect("default", ClusterQuota::Streams), None),
        Answer::Done(Err(Error::Overloaded))
    );
    assert_eq!(world.apply(GROUP, Op::OffloadAll, None), Answer::Done(Err(Error::BucketBusy)));
    world.run(Op::Maintenance(100)).expect("the rest");
    for op in [collect("default", ClusterQuota::Streams), Op::OffloadAll] {
        assert!(matches!(world.apply(GROUP, op, None), Answer::Done(Ok(_))));
    }
}

#[test]
fn a_purge_leaves_no_erased_name_in_a_job() {
    let mut world = counting();
    let has_name = |world: &World| String::from_utf8_lossy(&world.state(GROUP).view().encode()).contains("secret");
    world.run(Op::Erase(Incarnation { key: key("a2-secret"), id: StreamId(2) })).expect("erased");
    assert!(has_name(&world));
    world.apply(GROUP, Op::Purge(PurgeStep::Mark(START)), None);
    assert!(!has_name(&world));
}

#[test]
fn the_record_of_the_jobs_has_these_bytes() {
    let bytes = counting().state(GROUP).view().encode();
    let record = b"\x1b\x9a\x01\x18\x08\x01\x12\x14\x0a\x07default\x12\x09a2-secret";
    assert!(bytes.windows(record.len()).any(|window| window == record), "{bytes:02x?}");
}
