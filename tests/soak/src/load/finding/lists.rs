//! The questions of a seeker about all its streams: searches, lists with details, and folders. Streams can get appends between two pages.

use std::collections::BTreeSet;

use rand::RngExt as _;
use serde_json::Value;

use super::reads::{at_most, parameter};
use super::{BUCKET, PAGES_MAX, Seeker, endless, entry, header};
use crate::load::features::parse;
use crate::model::{Bound, Hit, Question, Run, Runs, check_list, check_search, compare};
use crate::violation::Violation;

impl Seeker {
    pub(super) async fn search(&mut self, may_append: bool) -> Result<(), Violation> {
        let (name, has_times) = (self.some_name(), self.runs.values().all(Run::has_ordered_times));
        let run = self.runs[&name].clone();
        let [from, until] =
            [(); 2].map(|()| if has_times && self.random.random() { self.some_time(&run) } else { Bound::Open });
        let question = Question { filter: self.some_scan_filter(true), from, until };
        let (having, runs) = self.some_status("having");
        let (last, limit) = (self.pick(&[None, None, Some(1), Some(3)]), self.pick(&[2, 5, 1000]));
        let path = [
            format!("{BUCKET}?prefix={}&limit={limit}{having}{}", self.prefix, question.filter.query()),
            parameter(&question.from, "", "at"),
            parameter(&question.until, "", "until"),
            last.map_or(String::new(), |last| format!("&last={last}")),
        ]
        .concat();
        let (mut hits, mut after, mut changed) = (Vec::new(), String::new(), BTreeSet::new());
        for _ in 0..PAGES_MAX {
            let response = self.caller.get(&format!("{path}{after}"), &[200]).await?;
            for line in at_most(limit, response.text().lines().collect())? {
                let line = parse(line)?;
                hits.push(hit(&line, "stream", entry(&line)?));
            }
            if header(&response, "stream-has-more")? == "false" {
                return check_search(&runs, &question, last, hits).map_err(|violation| violation.seen(path));
            }
            after = format!("&after={}", header(&response, "stream-next-page")?);
            self.between_pages(may_append, &mut changed).await?;
        }
        endless(&path)
    }

    pub(super) async fn list(&mut self, may_append: bool) -> Result<(), Violation> {
        let (order, limit) = (self.pick(&["recent", "recent", "name"]), self.pick(&[1, 2, 1000]));
        let (condition, mut runs) = self.some_status("where");
        let mut path = format!("{BUCKET}?list&prefix={}&order={order}&limit={limit}{condition}", self.prefix);
        if self.random.random_ratio(1, 4) {
            path += "&contains=A/&ignore-case=true";
            runs.retain(|name, _| name.contains("a/"));
        }
        // An append would move a stream out of a range of times.
        let has_times = self.random.random_ratio(1, 3);
        if has_times {
            path += &self.some_times(&mut runs).await?;
        }
        let mut changed = BTreeSet::new();
        let pages = self.pages(&path, may_append && !has_times, &mut changed).await?;
        let mut hits = Vec::new();
        for page in &pages {
            let entries = at_most(limit, items(page, "streams").collect())?;
            hits.extend(entries.into_iter().map(|entry| hit(entry, "name", entry.clone())));
        }
        check_list(&runs, &changed, order == "recent", hits).map_err(|violation| violation.seen(path))
    }

    /// Perhaps a condition on the attributes, as this parameter, and the streams that meet it.
    fn some_status(&mut self, parameter: &str) -> (String, Runs) {
        let statuses = [&[][..], &[], &["running"], &["failed"], &["running", "failed"]];
        let statuses = self.pick(&statuses);
        let mut runs = self.runs.clone();
        runs.retain(|_, run| statuses.is_empty() || statuses.iter().any(|status| run.attributes["status"] == *status));
        match statuses {
            [] => (String::new(), runs),
            [status] => (format!("&{parameter}=/status={status}"), runs),
            several => (format!("&{parameter}=/status==[{}]", several.join(",")), runs),
        }
    }

    /// The parameters for a range between last appends, which a list without a range has. Removes the streams outside of it.
    async fn some_times(&mut self, runs: &mut Runs) -> Result<String, Violation> {
        let path = format!("{BUCKET}?list&prefix={}&order=name", self.prefix);
        let pages = self.pages(&path, false, &mut BTreeSet::new()).await?;
        let entries: Vec<&Value> = pages.iter().flat_map(|page| items(page, "streams")).collect();
        let times: Vec<Option<&str>> = entries.iter().map(|entry| entry["appended_at"].as_str()).collect();
        let [at, until] = [(); 2].map(|()| self.pick(&times).filter(|_| self.random.random_ratio(2, 3)));
        for (entry, time) in entries.iter().zip(times) {
            if time < at || (until.is_some() && time >= until) {
                runs.remove(entry["name"].as_str().unwrap_or_default());
            }
        }
        let bound = |(name, time): (&str, Option<&str>)| Some(format!("&{name}={}", time?));
        Ok([("at", at), ("until", until)].into_iter().filter_map(bound).collect())
    }

    pub(super) async fn list_folders(&mut self) -> Result<(), Violation> {
        let prefix = format!("{}{}", self.prefix.clone(), self.pick(&["", "", "b/"]));
        let path = format!("{BUCKET}?list&prefix={prefix}&delimiter=/&limit={}", self.pick(&[1, 2, 1000]));
        let pages = self.pages(&path, true, &mut BTreeSet::new()).await?;
        let mut found = Vec::new();
        for page in &pages {
            let names = items(page, "streams").map(|entry| &entry["name"]).chain(items(page, "folders"));
            let start = found.len();
            found.extend(names.filter_map(Value::as_str));
            found[start..].sort_unstable();
        }
        let below = self.runs.keys().filter_map(|name| Some((name, name.strip_prefix(&prefix)?)));
        let expected = below.map(|(name, rest)| rest.find('/').map_or(name.as_str(), |at| &name[..=prefix.len() + at]));
        let expected: Vec<&str> = expected.collect::<BTreeSet<_>>().into_iter().collect();
        compare(&expected, &found).map_err(|violation| violation.seen(path))
    }

    /// All pages of a list.
    async fn pages(
        &mut self,
        path: &str,
        may_append: bool,
        changed: &mut BTreeSet<String>,
    ) -> Result<Vec<Value>, Violation> {
        let (mut pages, mut after) = (Vec::new(), String::new());
        while pages.len() < PAGES_MAX {
            let page = parse(&self.caller.get(&format!("{path}{after}"), &[200]).await?.text())?;
            let next = page["next"].as_str().map(|next| format!("&after={next}"));
            pages.push(page);
            let Some(next) = next else { return Ok(pages) };
            after = next;
            self.between_pages(may_append, changed).await?;
        }
        endless(path)
    }

    async fn between_pages(&mut self, may_append: bool, changed: &mut BTreeSet<String>) -> Result<(), Violation> {
        if may_append && changed.len() < 2 && self.random.random_ratio(1, 3) {
            let name = self.some_name();
            self.append_filler(&name).await?;
            changed.insert(name);
            self.caller.turn();
        }
        Ok(())
    }
}

fn items<'a>(page: &'a Value, field: &str) -> impl Iterator<Item = &'a Value> {
    page[field].as_array().into_iter().flatten()
}

/// `field` has the name of its stream.
fn hit<T>(object: &Value, field: &str, value: T) -> Hit<T> {
    let stream = object[field].as_str().unwrap_or_default().to_owned();
    Hit { stream, maybe_repeated: object["maybe_repeated"] == true, value }
}
