//! The load of deletions, undeletes and erasures, which `crate::model::Person` checks.
//!
//! Each owner writes the streams of a few persons, and erases a person from time to time. A watcher waits until each erasure
//! is done, and then reports the person, so that the simulation can search disks and objects.

mod drafts;
mod owner;

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard, PoisonError};
use std::time::Duration;

use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use crate::client::Request;
use crate::load::caller::Caller;
use crate::load::features::parse;
use crate::load::{OUTAGE_MAX, Shared};
use crate::model::{Draft, Person, Step, fail};
use crate::violation::{Violation, ViolationKind};
use owner::{Owner, Selector};

const BUCKET: &str = "/persons";
/// A year, so that no jump of a clock ends a kept stream.
const KEEP_SECONDS: &str = "31536000";
const OWNERS: usize = 2;
/// An owner with more persons erases one.
const PERSONS_MAX: usize = 3;
/// The most steps between two new persons.
const STEPS_MAX: usize = 8;
const WATCH_PAUSE: Duration = Duration::from_millis(200);

/// What has become of the persons.
#[derive(Default)]
pub(super) struct Persons {
    count: u32,
    /// Persons without an erasure, unless a step of theirs is running.
    intact: BTreeMap<u32, Person>,
    /// Accepted erasures by their ids, the oldest first.
    pending: Vec<(String, Person)>,
    /// Erased persons of whom nothing may remain.
    erased: Vec<Person>,
}

impl Shared {
    fn persons(&self) -> MutexGuard<'_, Persons> {
        self.persons.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn new_person(&self) -> Person {
        let mut persons = self.persons();
        persons.count += 1;
        Person::new(persons.count)
    }

    /// The numbers of the persons whose erasures are done, without the first `skip`.
    pub(super) fn erased_persons(&self, skip: usize) -> Vec<u32> {
        self.persons().erased.iter().skip(skip).map(|person| person.number).collect()
    }

    /// Runs until the load stops and all erasures are done. Then checks every person.
    pub(super) async fn run_deletions(self: Arc<Self>) {
        let run = async {
            let mut headers = vec![("Bucket-Keep-Deleted", KEEP_SECONDS)];
            let is_offloaded = self.options.deletions.is_some_and(|options| options.offloaded);
            headers.extend(is_offloaded.then_some(("Bucket-Ack", "offloaded")));
            let mut owner = Owner::new(&self, 0);
            owner.caller.send(&Request { headers: &headers, ..Request::new("PUT", BUCKET) }, &[200, 201]).await?;
            owner.caller.send(&Request::new("PUT", drafts::BUCKET), &[200, 201]).await?;
            let mut owners = JoinSet::new();
            for index in 0..OWNERS {
                let shared = self.clone();
                owners.spawn(async move { shared.findings.check("owner of persons", shared.own_persons(index).await) });
            }
            // A person without streams: the first purge begins with the first faults.
            self.erase(&mut owner, self.new_person(), Selector::Prefix).await?;
            while !owners.is_empty() {
                self.watch_erasures(&mut owner).await?;
                sleep(WATCH_PAUSE).await;
                owners.try_join_next();
            }
            self.await_erasures(&mut owner).await?;
            self.check_persons(&mut owner, false).await
        };
        self.findings.check("deletions", run.await);
    }

    /// Checks a restored cluster. Persons whose state was unknown at the loss are erased again, as the documentation asks.
    pub(super) async fn judge_deletions(self: &Arc<Self>) -> Result<(), Violation> {
        let unknown: Vec<u32> = {
            let mut persons = self.persons();
            persons.pending.clear();
            let is_erased = |number: &u32| persons.erased.iter().any(|person| person.number == *number);
            (1..=persons.count).filter(|number| !persons.intact.contains_key(number) && !is_erased(number)).collect()
        };
        let mut owner = Owner::new(self, 0);
        for number in unknown {
            self.erase(&mut owner, Person::new(number), Selector::Prefix).await?;
        }
        self.await_erasures(&mut owner).await?;
        self.check_persons(&mut owner, true).await
    }

    async fn own_persons(self: &Arc<Self>, index: usize) -> Result<(), Violation> {
        let mut random = StdRng::seed_from_u64(self.options.seed ^ (0xe7a5 << 32) ^ index as u64);
        let (mut owner, mut own) = (Owner::new(self, index), Vec::new());
        while !self.stops() {
            let mut person = self.new_person();
            owner.take(&mut person, Step::Create).await?;
            own.push(person.number);
            self.persons().intact.insert(person.number, person);
            for _ in 0..random.random_range(1..=STEPS_MAX) {
                let mut person = self.take_person(*own.choose(&mut random).expect("one was added"));
                let weight = |step: &Step| if matches!(step, Step::Delete(_) | Step::Create) { 3 } else { 1 };
                if let Ok(step) = person.steps().choose_weighted(&mut random, weight) {
                    owner.take(&mut person, *step).await?;
                }
                self.persons().intact.insert(person.number, person);
            }
            if own.len() > PERSONS_MAX || random.random_ratio(1, 2) {
                let person = self.take_person(own.swap_remove(random.random_range(0..own.len())));
                let selector = [Selector::Prefix, Selector::Name, Selector::Attribute][random.random_range(0..3)];

                // The purge of the person, which is awaited, also serves this erasure.
                if selector == Selector::Attribute && self.options.deletions.is_some_and(|options| options.drafts) {
                    owner.erase_drafts(person.number, &Draft::family(&mut random)).await?;
                }
                self.erase(&mut owner, person, selector).await?;
            }
        }
        Ok(())
    }

    fn take_person(&self, number: u32) -> Person {
        self.persons().intact.remove(&number).expect("only its owner takes a person")
    }

    async fn erase(&self, owner: &mut Owner, mut person: Person, selector: Selector) -> Result<(), Violation> {
        let id = owner.erase(&mut person, selector).await?;
        self.persons().pending.push((id, person));
        Ok(())
    }

    /// Takes the erasures that are done. A late copy of a request can store a name again, so its person has to be erased
    /// once more after the last fault.
    async fn watch_erasures(&self, owner: &mut Owner) -> Result<(), Violation> {
        loop {
            let oldest = self.persons().pending.iter().find(|(_, person)| !person.has_late_copies()).cloned();
            let Some((id, person)) = oldest else { return Ok(()) };
            if !is_done(&mut owner.caller, &id).await? {
                return Ok(());
            }
            self.checked.count("erasures");
            let mut persons = self.persons();
            persons.pending.retain(|(_, pending)| pending.number != person.number);
            persons.erased.push(person);
        }
    }

    /// Waits until all erasures are done. No fault may begin any more.
    async fn await_erasures(&self, owner: &mut Owner) -> Result<(), Violation> {
        let end = Instant::now() + OUTAGE_MAX;
        loop {
            let late: Vec<_> = self.persons().pending.extract_if(.., |(_, person)| person.has_late_copies()).collect();
            for (_, mut person) in late {
                person.thaw();
                self.erase(owner, person, Selector::Prefix).await?;
            }
            self.watch_erasures(owner).await?;
            let Some((id, _)) = self.persons().pending.first().cloned() else { return Ok(()) };
            if Instant::now() > end {
                return fail(
                    ViolationKind::Unexpected,
                    format!("erasure {id} is pending {OUTAGE_MAX:?} after the faults"),
                );
            }
            sleep(WATCH_PAUSE).await;
        }
    }

    /// Checks that erased persons are gone and that all others are complete. Each kept stream comes back: under its own name
    /// only in a restored cluster, so that the restore has kept streams.
    async fn check_persons(self: &Arc<Self>, owner: &mut Owner, is_restored: bool) -> Result<(), Violation> {
        let (erased, intact) = {
            let persons = self.persons();
            (persons.erased.clone(), persons.intact.clone())
        };
        for person in erased {
            owner.check_erased(&person).await?;
        }
        for mut person in intact.into_values() {
            owner.check(&mut person).await?;
            if is_restored {
                person.thaw();
            }
            for index in 0..person.streams.len() {
                let steps = person.steps();
                let own_name = Some(Step::Undelete(index)).filter(|step| is_restored && steps.contains(step));
                if let Some(step) = own_name.or(Some(Step::UndeleteAs(index)).filter(|step| steps.contains(step))) {
                    owner.take(&mut person, step).await?;
                    if is_restored {
                        self.checked.count("restored_undeletes");
                    }
                }
            }
            self.persons().intact.insert(person.number, person);
        }
        Ok(())
    }
}

async fn is_done(caller: &mut Caller, id: &str) -> Result<bool, Violation> {
    let response = caller.get(&format!("{BUCKET}/__ds/erasures/{id}"), &[200]).await?;
    Ok(parse(&response.text())?["status"] == "done")
}
