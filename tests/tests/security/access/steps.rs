//! Random tokens and requests of two tenants, each with what the documents say that it needs.

use super::*;

pub(super) const PERMISSIONS: [&str; 9] =
    ["read", "append", "create", "delete", "snapshot", "fold", "subscribe", "manage", "erase"];
const INTERNAL: [&str; 4] = ["webhook-keys/all", "folds/table", "subscriptions/bbs0", "waker/all"];

pub(super) struct Dice(pub(super) u64);

impl Dice {
    /// SplitMix64.
    pub(super) fn below(&mut self, end: usize) -> usize {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ self.0 >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ mixed >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ mixed >> 31) as usize % end
    }

    fn pick<T: Clone>(&mut self, all: &[T]) -> T {
        all[self.below(all.len())].clone()
    }
}

/// A tenant has a bucket, or a prefix and some subscriptions in a shared one. Its names contain its tag.
#[derive(Debug, Clone, Copy)]
pub(super) struct Tenant {
    pub(super) tag: &'static str,
    pub(super) bucket: &'static str,
    pub(super) prefix: &'static str,
}

/// Names in a bucket: one, or all with a prefix.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Scope {
    Name(String),
    Prefix(String),
}

#[derive(Debug)]
pub(super) struct Grant {
    pub(super) bucket: &'static str,
    pub(super) scope: Scope,
    pub(super) permissions: Vec<&'static str>,
}

/// One of these permissions on a scope.
#[derive(Debug, Clone)]
pub(super) struct Need(pub(super) &'static [&'static str], pub(super) &'static str, pub(super) Scope);

/// What the model learns from a request that succeeds, or needs to judge it.
#[derive(Debug, Clone)]
pub(super) enum Effect {
    None,
    /// The stream gets a text.
    Writes(String, String),
    /// The first stream inherits from the second.
    Forks(String, String),
    /// The subscription is created with these streams, or gets more.
    Links(String, Vec<Scope>),
    Unlinks(String, Scope),
    Unsubscribes(String),
    /// The subscriptions of the bucket lose their links to the stream.
    Erases(&'static str, String),
    /// The response shows the streams of the subscription.
    Shows(String),
    Claims(String),
    /// The request has the token and the body of the tenant's last claim instead of its own.
    Reports,
}

#[derive(Debug)]
pub(super) struct Step {
    pub(super) grants: Vec<Grant>,
    pub(super) method: &'static str,
    /// `{tail}` stands for the end of `stream`.
    pub(super) path: String,
    pub(super) stream: String,
    pub(super) header: Option<(&'static str, String)>,
    pub(super) body: String,
    pub(super) needs: Vec<Need>,
    pub(super) effect: Effect,
}

impl Tenant {
    pub(super) fn streams(self) -> Vec<String> {
        let Tenant { tag, prefix, .. } = self;
        ["p/{}p0x", "p/{}p1x", "q/{}q0x"].map(|name| format!("{prefix}{}", name.replace("{}", tag))).into()
    }

    pub(super) fn wake_stream(self) -> String {
        format!("{}w/{}wakex", self.prefix, self.tag)
    }

    /// Everything that the tenant has, or a random part of it.
    fn grants(self, dice: &mut Dice) -> Vec<Grant> {
        let folder = |folder| Scope::Prefix(format!("{}{folder}", self.prefix));
        let subscriptions = Scope::Prefix(format!("__ds/subscriptions/{}", self.tag));
        let scopes = match dice.below(4) {
            0 | 1 => vec![folder(""), subscriptions],
            2 => vec![folder("p/"), folder("q/"), folder("w/"), subscriptions],
            _ => vec![Scope::Name(dice.pick(&self.streams())), folder("w/"), subscriptions],
        };
        let dropped = dice.pick(&[0, 0, 2, 5]);
        let grant = |scope| {
            let permissions = PERMISSIONS.into_iter().filter(|_| dice.below(10) >= dropped).collect();
            Grant { bucket: self.bucket, scope, permissions }
        };
        scopes.into_iter().map(grant).collect()
    }

    /// Usually a stream of this tenant; otherwise one of the other tenant, or of the server.
    fn name(self, other: Tenant, dice: &mut Dice) -> String {
        match dice.below(16) {
            0 => format!("~ds/{}/bootstrap", dice.pick(&INTERNAL)),
            1 if other.bucket == self.bucket => dice.pick(&other.streams()),
            _ => dice.pick(&self.streams()),
        }
    }

    /// A request that is usually about the tenant's own streams. `text` is unique.
    pub(super) fn step(self, other: Tenant, text: &str, dice: &mut Dice) -> Step {
        let (target, source) = (if dice.below(6) == 0 { other } else { self }, dice.pick(&[self, self, other]));
        let (bucket, name) = (target.bucket, dice.pick(&target.streams()));
        let stream = format!("/{bucket}/{name}");
        let on = |permission| vec![Need(permission, bucket, Scope::Name(name.clone()))];
        let whole = |permission| vec![Need(permission, bucket, Scope::Prefix(String::new()))];
        let (message, writes) = (json!({ "m": text }).to_string(), Effect::Writes(stream.clone(), text.to_owned()));
        let (grants, path, body) = (self.grants(dice), stream.clone(), String::new());
        let get = Step {
            grants,
            method: "GET",
            path,
            stream: stream.clone(),
            header: None,
            body,
            needs: on(&["read"]),
            effect: Effect::None,
        };
        let at = |suffix: &str| format!("{stream}{suffix}");
        match dice.below(52) {
            0..3 => Step { method: "PUT", body: message, needs: on(&["create"]), effect: writes, ..get },
            5 | 6 => {
                let mut line = json!({ "stream": name, "data": { "m": text } });
                let creates = text.contains(['2', '7']);
                if creates {
                    line["create"] = json!({});
                }
                let needs = [on(&["append"]), if creates { on(&["create"]) } else { Vec::new() }].concat();
                let path = format!("/{bucket}/__ds/append");
                Step { method: "POST", path, body: line.to_string(), needs, effect: writes, ..get }
            }
            3 | 4 => Step { method: "POST", body: message, needs: on(&["append"]), effect: writes, ..get },
            7 | 8 => {
                let from = source.name(other, dice);
                let needs = [on(&["create"]), vec![Need(&["read"], source.bucket, Scope::Name(from.clone()))]].concat();
                let from = format!("/{}/{from}", source.bucket);
                let effect = Effect::Forks(stream.clone(), from.clone());
                Step { method: "PUT", header: Some(("Stream-Forked-From", from)), needs, effect, ..get }
            }
            9 | 10 => {
                Step { method: "DELETE", path: at(dice.pick(&["", "?before={tail}"])), needs: on(&["delete"]), ..get }
            }
            11 => Step { method: "HEAD", path: at(dice.pick(&["", "/snapshot/{tail}"])), ..get },
            12..17 => {
                let reads =
                    ["", "?format=records", "/state", "/snapshot", "/snapshot/{tail}", "/bootstrap?format=json"];
                Step { path: at(dice.pick(&reads)), ..get }
            }
            // No tenant has a grant for every bucket.
            17 if text.ends_with("0x") => {
                let needs = vec![Need(&["manage"], "*", Scope::Prefix(String::new()))];
                Step { path: "/v1/cluster".to_owned(), needs, ..get }
            }
            17 if text.contains(['1', '5']) => {
                Step { path: format!("/{bucket}/__ds/preview/{name}?fold=text+/m"), ..get }
            }
            17 => Step { path: format!("/{bucket}/__ds/state/{name}"), ..get },
            18 => {
                let (method, path) = (dice.pick(&["PUT", "PUT", "DELETE"]), at("/snapshot/{tail}"));
                Step { method, path, body: message, needs: on(&["snapshot", "manage"]), effect: writes, ..get }
            }
            19..23 => {
                let lists = [
                    "",
                    "?list",
                    "?list&limit=1",
                    "/__ds/deleted",
                    "/__ds/deleted?limit=1",
                    "/__ds/folds",
                    "/__ds/folds/f",
                    "/__ds/subscriptions",
                    "/__ds/jwks.json",
                ];
                let mut paths: Vec<String> = lists.iter().map(|list| format!("/{bucket}{list}")).collect();
                paths.push("/v1/buckets".to_owned());
                Step { path: dice.pick(&paths), needs: Vec::new(), ..get }
            }
            23 => Step { path: format!("/{bucket}?live=sse&after=start&stream={name}"), ..get },
            24 => Step { path: format!("/{bucket}?live=sse&after=start&prefix="), needs: Vec::new(), ..get },
            25 => {
                let header = Some((
                    dice.pick(&["Bucket-Max-Streams", "Bucket-Max-Bytes"]),
                    dice.pick(&["1", "none", "none"]).to_owned(),
                ));
                Step { method: "PATCH", path: format!("/{bucket}"), header, needs: whole(&["manage"]), ..get }
            }
            26 => Step {
                method: dice.pick(&["PUT", "DELETE"]),
                path: format!("/{bucket}"),
                needs: whole(&["manage"]),
                ..get
            },
            27 => {
                let (method, body) = (dice.pick(&["PUT", "DELETE"]), "text /m".to_owned());
                let query = if method == "PUT" { format!("?prefix={}q/", target.prefix) } else { String::new() };
                let fold = format!("/{bucket}/__ds/folds/f{query}");
                Step { method, path: fold, body, needs: whole(&["fold", "manage"]), ..get }
            }
            28 | 29 => {
                let path = format!("/{bucket}/__ds/undelete/{name}");
                Step { method: "POST", path, needs: [on(&["delete"]), on(&["create"])].concat(), ..get }
            }
            30 | 31 => {
                let new = dice.pick(&if source.bucket == bucket { source } else { target }.streams());
                let path = format!("/{bucket}/__ds/undelete/{name}?as={new}");
                let effect = Effect::Forks(format!("/{bucket}/{new}"), stream.clone());
                let reads = if new == name { Vec::new() } else { on(&["read"]) };
                let needs = [on(&["delete"]), reads, vec![Need(&["create"], bucket, Scope::Name(new))]].concat();
                Step { method: "POST", path, needs, effect, ..get }
            }
            32 if dice.pick(&[true, false, false]) => {
                Step { path: format!("/{bucket}/__ds/erasures?stream={name}"), needs: on(&["erase"]), ..get }
            }
            32 => {
                let (path, effect) =
                    (format!("/{bucket}/__ds/erasures?stream={name}"), Effect::Erases(bucket, name.clone()));
                Step { method: "POST", path, needs: on(&["erase"]), effect, ..get }
            }
            33 => {
                let path = format!("/{bucket}/__ds/attributes/{name}");
                Step { method: "PATCH", path, body: message, needs: on(&["append"]), effect: writes, ..get }
            }
            34 => Step {
                path: dice.pick(&[format!("/{bucket}/__ds/attributes/{name}"), at("?last=9&contains=m")]),
                ..get
            },
            35..38 => {
                let finds =
                    ["list&order=recent", "list&where=/m", "list&delimiter=/&limit=1", "contains=m", "where=/m&last=1"];
                Step { path: format!("/{bucket}?{}", dice.pick(&finds)), needs: Vec::new(), ..get }
            }
            38 | 39 => {
                let get = Step { path: format!("/{bucket}/__ds/timers/{name}?id=t"), ..get };
                let body = json!({ "idle_ms": 3_600_000, "data": { "m": text } }).to_string();
                match dice.pick(&["GET", "GET", "PUT", "PUT", "POST", "DELETE"]) {
                    "GET" => get,
                    "PUT" => Step { method: "PUT", body, needs: on(&["append"]), effect: writes, ..get },
                    method => Step { method, needs: on(&["append"]), ..get },
                }
            }
            _ => self.subscription_step(target, other, get, dice),
        }
    }

    fn subscription_step(self, target: Tenant, other: Tenant, get: Step, dice: &mut Dice) -> Step {
        let (bucket, name) = (target.bucket, format!("__ds/subscriptions/{}s{}", target.tag, dice.below(2)));
        let path = format!("/{bucket}/{name}");
        let on = |permission| Need(permission, bucket, Scope::Name(name.clone()));
        let (manages, reads) = (on(&["subscribe", "manage"]), |scope: &Scope| Need(&["read"], bucket, scope.clone()));
        let linked = self.name(other, dice);
        let (by_name, at) = (Scope::Name(linked.clone()), |suffix: &str| format!("{path}/{suffix}"));
        match dice.below(14) {
            0..4 => {
                let folder = dice.pick(&[format!("{}p/", self.prefix), format!("{}q/", target.prefix), String::new()]);
                let wake = match dice.below(6) {
                    0 => format!("~ds/{}/bootstrap", dice.pick(&INTERNAL)),
                    1 if other.bucket == bucket => other.wake_stream(),
                    _ => self.wake_stream(),
                };
                let body = json!({ "type": "pull-wake", "pattern": format!("{folder}*/**"), "streams": [linked], "wake_stream": wake, "lease_ttl_ms": 600_000 });
                let scopes = vec![Scope::Prefix(folder), by_name];
                let needs =
                    scopes.iter().map(reads).chain([manages, Need(&["append"], bucket, Scope::Name(wake))]).collect();
                Step {
                    method: "PUT",
                    body: body.to_string(),
                    needs,
                    effect: Effect::Links(path.clone(), scopes),
                    path,
                    ..get
                }
            }
            4 | 5 => {
                let needs = vec![on(&["subscribe", "manage", "append"])];
                Step { needs, effect: Effect::Shows(path.clone()), path, ..get }
            }
            6 => {
                Step { method: "DELETE", needs: vec![manages], effect: Effect::Unsubscribes(path.clone()), path, ..get }
            }
            7 => {
                let (body, needs) = (json!({ "streams": [linked] }).to_string(), vec![manages, reads(&by_name)]);
                Step {
                    method: "POST",
                    path: at("streams"),
                    body,
                    needs,
                    effect: Effect::Links(path.clone(), vec![by_name]),
                    ..get
                }
            }
            8 => {
                let effect = Effect::Unlinks(path.clone(), by_name);
                Step { method: "DELETE", path: at(&format!("streams/{linked}")), needs: vec![manages], effect, ..get }
            }
            9 | 10 => {
                let (body, effect) = (r#"{"worker":"w"}"#.to_owned(), Effect::Claims(path.clone()));
                Step { method: "POST", path: at("claim"), body, needs: vec![on(&["append"])], effect, ..get }
            }
            11 => {
                let dead = self.name(other, dice);
                let body = json!({ "dead_letter": { "stream": dead } }).to_string();
                let needs = vec![manages, Need(&["append"], bucket, Scope::Name(dead))];
                Step { method: "PATCH", body, needs, effect: Effect::Shows(path.clone()), path, ..get }
            }
            12 => {
                let (route, body, need) = match dice.below(2) {
                    0 => ("renew", r#"{"leases":[]}"#, on(&["append"])),
                    _ => ("replay", "{}", manages),
                };
                let effect = Effect::Shows(path.clone());
                Step { method: "POST", path: at(route), body: body.to_owned(), needs: vec![need], effect, ..get }
            }
            _ => {
                let path = at(dice.pick(&["ack", "ack", "release", "callback"]));
                Step { method: "POST", path, needs: Vec::new(), effect: Effect::Reports, ..get }
            }
        }
    }
}
