//! A model of permissions. Two tenants send random requests with random grants to one server, and the second tenant sends its
//! requests also to a server of its own. The model requires:
//!
//! - A request succeeds only with what it needs, and is not forbidden with that.
//! - No response has a name or a text that its token cannot read.
//! - The second tenant gets the same responses from both servers.

use std::collections::{BTreeMap, BTreeSet};

use super::steps::{Dice, Effect, Grant, Need, Scope, Step, Tenant};
use super::*;

const STEPS: usize = 400;
/// Members of responses that are random, or depend on the time or on when wakes are delivered.
const VOLATILE: [&str; 20] = [
    "appended_at",
    "created_at",
    "deadline",
    "deleted_at",
    "due_at",
    "id",
    "kept_until",
    "next",
    "now",
    "position",
    "requested_at",
    "failure",
    "generation",
    "keys",
    "status",
    "time",
    "token",
    "ts",
    "wake_id",
    "wakes_without_progress",
];

#[test]
#[ignore = "slow"]
fn tenants_neither_see_nor_change_each_other() {
    run(0..9);
}

#[test]
#[ignore = "nightly"]
fn nightly_tenants_neither_see_nor_change_each_other() {
    run(9..300);
}

fn run(seeds: std::ops::Range<u64>) {
    let mut outcomes = BTreeSet::new();
    for seed in seeds {
        let tenant = |tag, bucket, prefix| Tenant { tag, bucket, prefix };
        let tenants = match seed % 3 {
            0 => [tenant("aa", "default", ""), tenant("bb", "second", "")],
            1 => [tenant("aa", "first", ""), tenant("bb", "default", "")],
            _ => [tenant("aa", "default", "aa/"), tenant("bb", "default", "bb/")],
        };
        let world = || World::new(tenants, if seed % 2 == 0 { "none" } else { "3600" });
        let (mut shared, mut alone, mut dice) = (world(), world(), Dice(seed));
        for number in 0..STEPS {
            let actor = dice.below(2);
            let mut step = tenants[actor].step(tenants[1 - actor], &format!("text{number}x"), &mut dice);
            if matches!(step.effect, Effect::Reports) {
                // A response may repeat the names in this body. Each server gets the body for its own claim.
                step.body.clone_from(&shared.claims[actor].1);
            }
            let (status, seen) = shared.send(actor, &step);
            let place = format!("seed {seed}, step {number}: {step:?}\n{status} {seen}");
            shared.model.check(&step, status, &seen).unwrap_or_else(|problem| panic!("{problem} at {place}"));
            if actor == 1 {
                assert_eq!(alone.send(actor, &step), (status, seen), "the other tenant has had an effect at {place}");
            }
            outcomes.insert((step.method, status));
        }
    }
    for outcome in [
        ("PUT", 201),
        ("PUT", 429),
        ("POST", 200),
        ("POST", 201),
        ("POST", 202),
        ("POST", 204),
        ("GET", 200),
        ("GET", 403),
        ("GET", 404),
    ] {
        assert!(outcomes.contains(&outcome), "no request ended with {outcome:?}");
    }
}

/// A server, and what is known about it.
struct World {
    server: Guarded,
    tenants: [Tenant; 2],
    model: Model,
    /// For each tenant, the token of its last claim, and the body that ends that lease.
    claims: [(String, String); 2],
}

impl World {
    fn new(tenants: [Tenant; 2], keep_deleted: &str) -> World {
        let server = Guarded::start("webhook_loopback = true");
        for tenant in tenants {
            server.must("PUT", &format!("/{}", tenant.bucket), &[], "");
            server.must("PATCH", &format!("/{}", tenant.bucket), &[("Bucket-Keep-Deleted", keep_deleted)], "");
            server.must("PUT", &format!("/{}/{}", tenant.bucket, tenant.wake_stream()), &[], "");
            let fold = format!("/{}/__ds/folds/{}?prefix={}p/", tenant.bucket, tenant.tag, tenant.prefix);
            server.must("PUT", &fold, &[], "text /m");
        }
        let names = tenants
            .iter()
            .flat_map(|tenant| tenant.streams().into_iter().map(|name| format!("/{}/{name}", tenant.bucket)));
        let contents = names.map(|name| (name, BTreeSet::new())).collect();
        let claims = [0, 1].map(|_| ("Bearer none".to_owned(), String::new()));
        World { server, tenants, model: Model { contents, links: BTreeMap::new() }, claims }
    }

    /// The status and the text of a response, without what differs between servers.
    fn send(&mut self, actor: usize, step: &Step) -> (u16, String) {
        let claims = |grant: &Grant| match &grant.scope {
            Scope::Name(name) => json!({ "bucket": grant.bucket, "stream": name, "permissions": grant.permissions }),
            Scope::Prefix(prefix) => {
                json!({ "bucket": grant.bucket, "prefix": prefix, "permissions": grant.permissions })
            }
        };
        let (bearer, body) = match step.effect {
            Effect::Reports => self.claims[actor].clone(),
            _ => (bearer(json!({ "grants": step.grants.iter().map(claims).collect::<Vec<_>>() })), step.body.clone()),
        };
        let mut path = step.path.clone();
        if path.contains("{tail}") {
            let head = self.server.ask(&admin(), "HEAD", &step.stream, &[], "");
            path = path
                .replace("{tail}", head.header("stream-next-offset").unwrap_or("0000000000000000_0000000000000000"));
        }
        if path.contains("live=sse") {
            return self.follow(&path, &bearer);
        }
        let header: Vec<_> = step.header.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let response = self.server.ask(&bearer, step.method, &path, &header, &body);
        if matches!(step.effect, Effect::Claims(_)) && response.status == 200 {
            self.claims[actor] = done(&response);
        }
        let mut lines: Vec<String> = response.text().lines().filter_map(|line| self.steady_line(actor, line)).collect();
        if path.contains("contains=") || path.contains("where=") {
            lines.sort();
        }
        let text = lines.concat();
        let headers = ["content-type", "stream-next-offset", "stream-fold"].map(|name| response.header(name));
        // The result of the only line counts.
        let result = serde_json::from_slice::<Value>(&response.body).ok().filter(|_| path.ends_with("/__ds/append"));
        let status =
            result.and_then(|result| result["status"].as_u64()).map_or(response.status, |status| status as u16);
        (status, without_numbers(&format!("{headers:?} {text}")))
    }

    /// Leaves out the content and the details of the tenant's wake stream, which depend on when wakes are delivered. Lists are sorted
    /// by name, because appends to two groups can have the same time.
    fn steady_line(&self, actor: usize, line: &str) -> Option<String> {
        let Ok(mut value) = serde_json::from_str::<Value>(line) else { return Some(line.to_owned()) };
        let wakes = self.tenants[actor].wake_stream();
        if let Some(entries) = value.get_mut("streams").and_then(Value::as_array_mut) {
            entries.sort_by_key(|entry| entry["name"].to_string());
            entries.iter_mut().filter(|entry| entry["name"] == wakes).for_each(|entry| *entry = json!(wakes));
        }
        (value["stream"] != wakes).then(|| steady(value).to_string())
    }

    /// The events up to the present, without those of wake streams. They are sorted, because groups have no common order.
    fn follow(&self, path: &str, bearer: &str) -> (u16, String) {
        let mut client = self.server.server.connect();
        client.send_request("GET", path, &[("Authorization", bearer)], "");
        let (status, mut text) = (client.try_head(false).expect("a response").status, String::new());
        while !text.contains("upToDate")
            && let Some(part) = client.body_part().expect("a body")
        {
            text += &String::from_utf8_lossy(&part);
        }
        let data = text.lines().filter_map(|line| serde_json::from_str::<Value>(line.strip_prefix("data:")?).ok());
        let messages =
            data.filter(|data| data.get("data").is_some()).map(|data| without_numbers(&steady(data).to_string()));
        let messages: BTreeSet<String> = messages.filter(|message| !message.contains("wakex")).collect();
        (status, messages.into_iter().collect())
    }
}

fn steady(value: Value) -> Value {
    match value {
        Value::Array(items) => items.into_iter().map(steady).collect(),
        Value::Object(members) => {
            let kept = members.into_iter().filter(|(name, _)| !VOLATILE.contains(&name.as_str()));
            Value::Object(kept.map(|(name, value)| (name, steady(value))).collect())
        }
        value => value,
    }
}

/// Removes the first half of each offset, which is the number of a stream in its group.
fn without_numbers(text: &str) -> String {
    let is_number = |part: &str| part.len() >= 16 && part.bytes().rev().take(16).all(|byte| byte.is_ascii_digit());
    text.split('_').map(|part| if is_number(part) { &part[..part.len() - 16] } else { part }).collect()
}

struct Model {
    /// The texts that each stream may have, in any of its incarnations.
    contents: BTreeMap<String, BTreeSet<String>>,
    /// The streams of each subscription.
    links: BTreeMap<String, Vec<Scope>>,
}

impl Model {
    fn check(&mut self, step: &Step, status: u16, seen: &str) -> Result<(), String> {
        let is_permitted = self.needs(step).iter().all(|need| permits(&step.grants, need));
        let is_own = |bucket: &str| step.grants[0].bucket == bucket;
        match status {
            500.. => return Err("the server has failed".to_owned()),
            400 | 403 | 404 if !is_permitted => {}
            _ if !is_permitted => return Err("a request without its permission was not refused".to_owned()),
            403 if !step.needs.is_empty() && seen.contains("\"forbidden\"") => {
                return Err("a permitted request was refused".to_owned());
            }
            _ => {}
        }
        let may = |permission, path: &str| {
            let (bucket, name) = path[1..].split_once('/').expect("a path");
            is_own(bucket)
                && permits(&step.grants, &Need(permission, step.grants[0].bucket, Scope::Name(name.to_owned())))
        };
        let may_read = |path: &str| may(&["read"], path);
        let readable: BTreeSet<&String> =
            self.contents.iter().filter(|(path, _)| may_read(path)).flat_map(|(_, texts)| texts).collect();
        // The list of buckets repeats the names in the token.
        let repeated = (step.path == "/v1/buckets").then_some(&step.grants);
        let request = format!("{} {:?} {} {repeated:?}", step.path, step.header, step.body);
        for (path, texts) in self.contents.iter().filter(|(path, _)| !may_read(path)) {
            let name = path.rsplit('/').next().filter(|name| !request.contains(name));
            // A refused erasure names the forks that the token may erase.
            let name = name.filter(|_| !(matches!(step.effect, Effect::Erases(..)) && may(&["erase"], path)));
            let mut secrets = texts.iter().filter(|text| !readable.contains(text)).map(String::as_str).chain(name);
            if let Some(secret) = secrets.find(|secret| seen.contains(secret)) {
                return Err(format!("the response reveals {secret} of {path}"));
            }
        }
        if status < 300 {
            self.learn(&step.effect, status);
        }
        Ok(())
    }

    /// Besides what a request needs by itself, it needs to read the streams that its subscription has.
    fn needs(&self, step: &Step) -> Vec<Need> {
        let shown = match &step.effect {
            Effect::Shows(path) | Effect::Claims(path) => self.links.get(path),
            Effect::Links(path, _) if step.method == "PUT" => self.links.get(path),
            _ => None,
        };
        let reads = shown.into_iter().flatten().map(|scope| Need(&["read"], step.needs[0].1, scope.clone()));
        step.needs.iter().cloned().chain(reads).collect()
    }

    fn learn(&mut self, effect: &Effect, status: u16) {
        match effect.clone() {
            Effect::Writes(stream, text) => drop(self.contents.entry(stream).or_default().insert(text)),
            Effect::Forks(fork, source) => {
                let inherited = self.contents.get(&source).cloned().unwrap_or_default();
                self.contents.entry(fork).or_default().extend(inherited);
            }
            // The status 200 confirms a subscription that exists.
            Effect::Links(path, scopes) if status != 200 => self.links.entry(path).or_default().extend(scopes),
            Effect::Unlinks(path, scope) => self.links.entry(path).or_default().retain(|linked| *linked != scope),
            Effect::Erases(bucket, name) => {
                let links = self.links.iter_mut().filter(|(path, _)| path.starts_with(&format!("/{bucket}/")));
                links.for_each(|(_, scopes)| scopes.retain(|scope| *scope != Scope::Name(name.clone())));
            }
            Effect::Unsubscribes(path) => drop(self.links.remove(&path)),
            Effect::Links(..) | Effect::None | Effect::Shows(_) | Effect::Claims(_) | Effect::Reports => {}
        }
    }
}

fn permits(grants: &[Grant], Need(permissions, bucket, scope): &Need) -> bool {
    let covers = |own: &Scope| match (own, scope) {
        (_, Scope::Name(name)) if name.starts_with("~ds/") => false,
        (Scope::Prefix(own), Scope::Name(wanted) | Scope::Prefix(wanted)) => wanted.starts_with(own),
        (Scope::Name(_), _) => own == scope,
    };
    let has_permission = |grant: &Grant| permissions.iter().any(|permission| grant.permissions.contains(permission));
    grants.iter().any(|grant| grant.bucket == *bucket && covers(&grant.scope) && has_permission(grant))
}
