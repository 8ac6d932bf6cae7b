//! Clusters lose their newest records and are restored, several times in a row. A model knows which of all offsets that
//! were ever returned still address their bytes.

use ursula_common::Check;
use ursula_common::verb::{AcquireFork, ForkCut, ForkRef, ReadFrom, StreamInfo, Trim};

use super::*;

/// A stream in the model.
#[derive(Clone)]
struct Modelled {
    bytes: u64,
    /// Its source, and the inherited bytes.
    fork: Option<(String, u64)>,
    /// Its length in the store.
    stored: Option<u64>,
    /// Every offset that clients got, and whether the bytes before it survived all restores.
    offsets: Vec<(Offset, bool)>,
}

struct Walk {
    old: Old,
    /// A source sorts before its forks.
    streams: BTreeMap<String, Modelled>,
    seed: u64,
    dice: u64,
    /// How many checks met an offset of lost bytes, and one of an earlier cluster that still works.
    met: (usize, usize),
}

impl Walk {
    fn below(&mut self, end: u64) -> u64 {
        self.dice = self.dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.dice >> 33) % end
    }

    fn state(&self, name: &str) -> &State {
        &self.old.groups[&self.old.slots.group_of(&key(name))]
    }

    fn info(&self, name: &str) -> StreamInfo {
        self.state(name).read(|state| state.info(&key(name), self.old.now)).expect("read").expect("the stream exists")
    }

    async fn step(&mut self, turn: u64) {
        let address = self.below(self.streams.len() as u64) as usize;
        let name = self.streams.keys().nth(address).expect("a stream").clone();
        match self.below(10) {
            0 => {
                let (fork, source) = (format!("{name}-{turn}"), self.streams[&name].clone());
                self.old.create(&fork, Some(&name));
                let fork_of = Some((name, source.bytes));
                self.streams.insert(fork, Modelled { fork: fork_of, stored: None, ..source });
            }
            1 if self.info(&name).snapshot.is_none_or(|newest| newest.at < self.info(&name).tail) => {
                self.old.publish(&name, turn, "state");
            }
            2 => self.pack(self.old.slots.group_of(&key(&name))).await,
            _ => {
                let bytes = 1 + self.below(4);
                self.old.append(&name, &"x".repeat(bytes as usize));
                let tail = self.info(&name).tail;
                let stream = self.streams.get_mut(&name).expect("a stream");
                stream.bytes += bytes;
                stream.offsets.push((tail, true));
            }
        }
    }

    async fn pack(&mut self, group: GroupId) {
        while self.old.pack_next(group, 1 << 20, 1000).await {}
        let here = self.streams.iter_mut().filter(|(name, _)| self.old.slots.group_of(&key(name)) == group);
        here.for_each(|(_, stream)| stream.stored = Some(stream.bytes));
    }

    async fn restore(&mut self) {
        let backup = Backup::read(&self.old.store, self.old.cluster, None).await.expect("it is read");
        let cluster = ClusterId(self.old.cluster.0 * 1000 + u128::from(self.seed));
        let mut plan = Plan::new(&backup, &BTreeSet::new(), &Cluster { id: cluster, ..target() }, Ids::Consecutive)
            .expect("a plan");
        plan.renumber();
        let (store, state, _) = restored_by(&self.old, plan).await;
        let state = State::decode(state.read(|state| state.encode()).expect("read").into()).expect("a checkpoint");
        let (groups, slots) = ([(GroupId(1), state)].into(), SlotTable::spread(1));
        self.old = Old { cluster, store, groups, records: BTreeMap::new(), slots, now: self.old.now, term: 0 };
        for (name, mut stream) in std::mem::take(&mut self.streams) {
            let has_source = |(source, at): &(String, u64)| self.streams.get(source).is_some_and(|it| it.bytes >= *at);
            let Some(bytes) = stream.stored.filter(|_| stream.fork.as_ref().is_none_or(has_source)) else { continue };
            stream.bytes = bytes;
            stream.offsets.iter_mut().for_each(|(offset, is_kept)| *is_kept &= offset.bytes() <= bytes);
            stream.offsets.push((self.info(&name).tail, true));
            self.streams.insert(name, stream);
        }
    }

    /// Tries every offset of every stream in every kind of request.
    fn check(&mut self) {
        for (name, stream) in &self.streams {
            let info = self.info(name);
            assert_eq!(info.tail.bytes(), stream.bytes, "seed {}: {name}", self.seed);
            for &(offset, is_kept) in &stream.offsets {
                let what = format!("seed {}: {offset} of {name}, which ends at {}", self.seed, info.tail);
                let at = is_kept.then_some(offset.renumbered(info.tail));
                let readable = at.filter(|at| *at >= info.earliest);
                assert_eq!(info.start_of(ReadFrom::At(offset)).ok(), readable, "read; {what}");
                let [append, trim, fork] = requests(name, offset, &info).map(|op| {
                    let command = Command { at: self.old.now, origin: None, op };
                    let Answer::Done(outcome) =
                        self.state(name).clone().apply(command, &mut Vec::new()).expect("applied")
                    else {
                        panic!("it is decided at once")
                    };
                    outcome.ok()
                });
                assert_eq!(append.is_some(), at == Some(info.tail), "append; {what}");
                assert_eq!(trim, at.map(|at| Reply::Trimmed(at.max(info.earliest))), "trim; {what}");
                let forked = fork.map(|reply| if let Reply::ForkAcquired(it) = reply { it.at } else { Offset::MAX });
                assert_eq!(forked, readable, "fork; {what}");
                self.met.0 += usize::from(!is_kept && offset.bytes() <= stream.bytes);
                self.met.1 += usize::from(readable.is_some_and(|at| at != offset));
            }
        }
    }
}

/// A conditional append, a trim and a fork at an offset.
fn requests(name: &str, offset: Offset, info: &StreamInfo) -> [Op; 3] {
    let append = Append {
        key: key(name),
        content_type: Some(info.content_type.clone()),
        body: text("x"),
        close: false,
        producer: None,
        stream_seq: None,
        expected_offset: Some(offset),
        expected_check: Check::NONE,
    };
    let cut = Some(ForkCut { stream: info.id, at: offset.renumbered(info.tail) });
    let fork_ref = ForkRef { source: key(name), fork: key("probe"), fork_id: StreamId(1) };
    [
        Op::Append(append),
        Op::Trim(Trim { key: key(name), to: offset, cut }),
        Op::AcquireFork(AcquireFork { fork_ref, offset: Some(offset), sub_offset: 0, content_type: None, cut: None }),
    ]
}

#[tokio::test]
#[ignore = "slow"]
async fn an_offset_addresses_its_own_bytes_or_nothing_after_any_restores() {
    let mut met = (0, 0);
    for seed in 0..20 {
        let mut walk = Walk { old: Old::new(), streams: BTreeMap::new(), seed, dice: seed, met };
        // Later streams of its group begin with other numbers than 0.
        walk.old.create("gone", None);
        walk.old.delete("gone");
        for name in ["a", "b", "c", "kept"] {
            walk.old.create(name, None);
            walk.streams.insert(name.to_owned(), Modelled { bytes: 0, fork: None, stored: None, offsets: Vec::new() });
        }
        walk.pack(GroupId(1)).await;
        walk.pack(GroupId(2)).await;
        for turn in 1..=160 {
            walk.step(turn).await;
            if turn % 40 == 0 {
                walk.check();
                walk.restore().await;
                walk.check();
            }
        }
        met = walk.met;
    }
    assert!(met.0 > 100 && met.1 > 100, "the walks meet both kinds of old offsets: {met:?}");
}
