//! The load of chains of forks, which `crate::model::fork` checks. Owners fork, trim, delete and undelete the members of one
//! family after the other. Then they read every member completely, and again after a restore.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, MutexGuard, PoisonError};

use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use tokio::task::JoinSet;
use ursula_tests::Response;

use crate::client::Request;
use crate::load::Shared;
use crate::load::caller::Caller;
use crate::load::features::parse;
use crate::load::read::EARLIEST;
use crate::model::fail;
use crate::model::fork::{Family, Member, Presence, RECORD_BYTES, Step};
use crate::record::{has_check, offset, place};
use crate::violation::{Violation, ViolationKind};

const BUCKET: &str = "/chains";
const KEEPING_BUCKET: &str = "/kept-chains";
/// A year, so that no jump of a clock ends a kept stream.
const KEEP_SECONDS: &str = "31536000";
const TEXT: (&str, &str) = ("Content-Type", "text/plain");

const OWNERS: usize = 4;
/// The families of one owner, so that the last reads take a limited time.
const FAMILIES_MAX: usize = 4;
const STEPS: usize = 30;
/// The offsets at which each member is read.
const BOOKMARKS_READ: usize = 3;
/// Further steps of each family in a restored cluster. They release the references that the restore has made.
const STEPS_AFTER_RESTORE: usize = 6;

/// The families by their numbers. Each includes the step that is in flight.
pub(super) type Families = BTreeMap<usize, Family>;

impl Shared {
    fn families(&self) -> MutexGuard<'_, Families> {
        self.families.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Runs until the load stops, or all families are complete.
    pub(super) async fn run_forks(self: Arc<Self>) {
        let mut owners = JoinSet::new();
        for index in 0..OWNERS {
            let shared = self.clone();
            owners.spawn(async move { shared.findings.check("chains of forks", shared.own_families(index).await) });
        }
        while owners.join_next().await.is_some() {}
    }

    async fn own_families(self: &Arc<Self>, index: usize) -> Result<(), Violation> {
        for number in (index..).step_by(OWNERS).take(FAMILIES_MAX) {
            let mut owner = Owner::new(self, number, Family::new(number, number % 2 == 1));
            owner.create().await?;
            owner.take_steps(STEPS).await?;
            owner.check_all().await?;
            if self.stops() {
                break;
            }
        }
        Ok(())
    }

    /// Checks all families in a restored cluster. Unless `is_complete`, the last steps may be lost.
    pub(super) async fn judge_forks(self: &Arc<Self>, is_complete: bool) {
        let mut owners = JoinSet::new();
        for (number, family) in self.families().clone() {
            let (shared, mut owner) = (self.clone(), Owner::new(self, number, family));
            owners.spawn(async move {
                let result = if is_complete { owner.check_restored().await } else { owner.check_earlier().await };
                shared.findings.check("chains of forks after the loss", result);
            });
        }
        while owners.join_next().await.is_some() {}
    }
}

/// The only client of a family.
struct Owner {
    caller: Caller,
    random: StdRng,
    number: usize,
    family: Family,
    /// The offset after each append, with the content up to there.
    bookmarks: Vec<(String, String)>,
}

impl Owner {
    fn new(shared: &Arc<Shared>, number: usize, family: Family) -> Owner {
        let random = StdRng::seed_from_u64(shared.options.seed ^ (0xf02c << 32) ^ number as u64);
        Owner { caller: Caller::new(shared, number), random, number, family, bookmarks: Vec::new() }
    }

    /// Creates the bucket and the first member.
    async fn create(&mut self) -> Result<(), Violation> {
        let keep = Vec::from_iter(self.family.keeps_deleted.then_some(("Bucket-Keep-Deleted", KEEP_SECONDS)));
        self.caller.send(&Request { headers: &keep, ..Request::new("PUT", self.bucket()) }, &[200, 201]).await?;

        let path = self.path(0);
        self.send(0, &Request { headers: &[TEXT], ..Request::new("PUT", &path) }, &[201, 200]).await
    }

    async fn take_steps(&mut self, count: usize) -> Result<(), Violation> {
        for _ in 0..count {
            let Some((index, step)) = self.family.draw(&mut self.random) else { break };
            self.take(index, step).await?;
        }
        Ok(())
    }

    async fn take(&mut self, index: usize, step: Step) -> Result<(), Violation> {
        let changed = self.family.apply(index, step);
        let (path, member) = (self.path(index), self.family.members[changed].clone());
        self.caller.turn();

        match step {
            Step::Append => {
                let seq = (member.appends - 1).to_string();
                let headers = [TEXT, ("Producer-Id", "owner"), ("Producer-Epoch", "0"), ("Producer-Seq", &seq)];
                let body = &member.content.as_bytes()[member.content.len() - RECORD_BYTES..];
                self.send(changed, &Request { method: "POST", path: &path, headers: &headers, body }, &[200, 204])
                    .await?;
                self.add_bookmark(&path, member.content).await
            }
            Step::Fork { anchor, at } => {
                let (fork_offset, rest) = (self.offset(&path, anchor).await?, (at - anchor).to_string());
                let mut headers = vec![("Stream-Forked-From", path.as_str()), ("Stream-Fork-Offset", &fork_offset)];
                if at > anchor {
                    headers.push(("Stream-Fork-Sub-Offset", &rest));
                }
                let fork = self.path(changed);
                self.send(changed, &Request { headers: &headers, ..Request::new("PUT", &fork) }, &[201, 200]).await
            }
            Step::Trim(to) => {
                let trim = format!("{path}?before={}", self.offset(&path, to).await?);
                self.send(changed, &Request::new("DELETE", &trim), &[204]).await
            }
            Step::Delete => self.send(changed, &Request::new("DELETE", &path), &[204, 404, 410]).await,
            Step::Undelete => {
                let undelete = self.undelete_path(index).await?;
                self.send(changed, &Request::new("POST", &undelete), &[201, 200]).await
            }
            Step::UndeleteAs => {
                let undelete = format!("{}&as={}", self.undelete_path(index).await?, member.name);
                self.send(changed, &Request::new("POST", &undelete), &[201, 200]).await
            }
        }
    }

    /// Sends a change of a member. The first status is that of the first copy that is applied, the others those of a later one.
    async fn send(&mut self, index: usize, request: &Request<'_>, statuses: &[u16]) -> Result<(), Violation> {
        self.caller.shared.families().insert(self.number, self.family.clone());
        let (response, is_only_copy) = self.caller.send(request, statuses).await?;

        if !is_only_copy {
            self.family.freeze(index);
        } else if response.status != statuses[0] {
            let text = format!("{} for the only copy of {} {}", response.status, request.method, request.path);
            return fail(ViolationKind::Unexpected, text);
        }
        Ok(())
    }

    /// Checks a restore that has lost nothing. The kept members come back, and the family goes on.
    async fn check_restored(&mut self) -> Result<(), Violation> {
        self.check_all().await?;
        self.count_restored();

        for index in 0..self.family.members.len() {
            let Member { name, presence, .. } = &self.family.members[index];
            let is_name_in_use = self.family.members[index + 1..].iter().any(|later| later.name == *name);
            match presence {
                Presence::Kept if is_name_in_use => self.take(index, Step::UndeleteAs).await?,
                Presence::Kept => self.take(index, Step::Undelete).await?,
                Presence::Live | Presence::Gone => {}
            }
        }
        self.check_all().await?;

        self.take_steps(STEPS_AFTER_RESTORE).await?;
        self.check_all().await
    }

    fn count_restored(&self) {
        let checked = &self.caller.shared.checked;
        for index in self.live() {
            let sources = self.family.sources(index);
            if sources.len() >= 3 {
                checked.count("restored_deep_forks");
            }
            if sources.iter().any(|source| source.presence == Presence::Kept) {
                checked.count("restored_forks_of_kept_streams");
            }
            if self.family.outlasts_trims(index) {
                checked.count("restored_forks_of_trimmed_forks");
            }
        }
    }

    /// Checks a restore that may lack the last steps: each stream that is back can be read completely.
    async fn check_earlier(&mut self) -> Result<(), Violation> {
        let names: BTreeSet<String> = self.family.members.iter().map(|member| member.name.clone()).collect();
        for name in names {
            if let Some((earliest, content)) = self.read(&name).await? {
                self.family.check_earlier(&name, earliest, &content)?;
                self.caller.shared.checked.count("restored_earlier_forks");
            }
        }
        Ok(())
    }

    async fn check_all(&mut self) -> Result<(), Violation> {
        for index in self.live() {
            let member = self.family.members[index].clone();
            let Some((earliest, content)) = self.read(&member.name).await? else {
                return fail(ViolationKind::Vanished, format!("{member:?} does not exist"));
            };
            member.check(earliest, &content)?;
            self.caller.shared.checked.count("whole_forks");

            self.check_bookmarks(index).await?;
        }
        Ok(())
    }

    async fn add_bookmark(&mut self, path: &str, content: String) -> Result<(), Violation> {
        let (head, _) = self.caller.send(&Request::new("HEAD", path), &[200]).await?;
        let tail = head.header("stream-next-offset").filter(|tail| has_check(tail));

        self.bookmarks.extend(tail.map(|tail| (tail.to_owned(), content)));
        Ok(())
    }

    /// A member takes the offset of any relative if it has the content up to there, and only then.
    async fn check_bookmarks(&mut self, index: usize) -> Result<(), Violation> {
        let (path, member) = (self.path(index), self.family.members[index].clone());
        let chosen = Vec::from_iter(self.bookmarks.sample(&mut self.random, BOOKMARKS_READ).cloned());

        for (offset, content) in chosen.into_iter().filter(|(_, content)| content.len() >= member.earliest) {
            let is_own = member.content.starts_with(&content);
            let read = format!("{path}?offset={offset}&until={offset}");
            let page = self.caller.get(&read, &[if is_own { 200 } else { 410 }]).await?;

            if is_own && page.header("stream-next-offset") != Some(&offset) {
                return fail(ViolationKind::Gap, format!("{read} ends at {:?}", page.header("stream-next-offset")));
            }
            self.caller.shared.checked.count(if is_own { "shared_offsets" } else { "offsets_of_relatives" });
        }
        Ok(())
    }

    /// Where a stream begins, and its whole content; `None` if it does not exist.
    async fn read(&mut self, name: &str) -> Result<Option<(usize, String)>, Violation> {
        let path = format!("{}/{name}", self.bucket());
        let (head, _) = self.caller.send(&Request::new("HEAD", &path), &[200, 404, 410]).await?;
        if head.status != 200 {
            return Ok(None);
        }

        // A follower may not know the last trim, so the read names the offset.
        let earliest = head.header(EARLIEST).and_then(place).map_or(0, |(_, bytes)| bytes);
        let mut next = offset(number_of(&head), earliest);
        let mut content = String::new();
        loop {
            let page = self.caller.get(&format!("{path}?offset={next}"), &[200]).await?;
            content += &page.text();
            if page.header("stream-up-to-date").is_some() {
                return Ok(Some((earliest as usize, content)));
            }
            page.header("stream-next-offset").unwrap_or_default().clone_into(&mut next);
        }
    }

    /// Converts a position in bytes to an offset. That contains the id of the stream, which a restore changes.
    async fn offset(&mut self, path: &str, bytes: usize) -> Result<String, Violation> {
        let (head, _) = self.caller.send(&Request::new("HEAD", path), &[200]).await?;
        Ok(offset(number_of(&head), bytes as u64))
    }

    /// The path has the id, so that the request can be repeated. No two kept members have one name.
    async fn undelete_path(&mut self, index: usize) -> Result<String, Violation> {
        let (bucket, name) = (self.bucket(), self.family.members[index].name.clone());
        let list = self.caller.get(&format!("{bucket}/__ds/deleted?prefix={name}"), &[200]).await?.text();

        let parsed = parse(&list)?;
        let entry = parsed["streams"].as_array().into_iter().flatten().find(|entry| entry["name"] == *name);
        match entry.and_then(|entry| entry["id"].as_str()) {
            Some(id) => Ok(format!("{bucket}/__ds/undelete/{name}?id={id}")),
            None => fail(ViolationKind::Vanished, format!("{name} is not kept: {list}")),
        }
    }

    fn live(&self) -> Vec<usize> {
        let members = &self.family.members;
        (0..members.len()).filter(|index| members[*index].presence == Presence::Live).collect()
    }

    fn bucket(&self) -> &'static str {
        if self.family.keeps_deleted { KEEPING_BUCKET } else { BUCKET }
    }

    fn path(&self, index: usize) -> String {
        format!("{}/{}", self.bucket(), self.family.members[index].name)
    }
}

/// The incarnation number in the offsets of a stream.
fn number_of(head: &Response) -> u64 {
    head.header("stream-next-offset").and_then(place).map_or(0, |(number, _)| number)
}
