//! Bodies of subscriptions, their logs, and patterns.

use ursula_common::selection::Part;
use ursula_common::{Offset, StreamName};
use ursula_subscriptions::{
    AckBody, AddBody, ClaimBody, Config, Log, Patch, Pattern, ReleaseBody, RenewBody, ReplayBody,
};

use crate::{Target, split_line};

/// A body, or a pattern with a name on its second line.
pub(crate) const BODIES: Target = Target {
    name: "subscriptions",
    parse,
    examples: &[
        br#"{"type":"pull-wake","pattern":"a/**","streams":["/b/"],"wake_stream":"w","dead_letter":{"stream":"d","max_attempts":2}}"#,
        br#"{"type":"webhook","webhook":{"url":"https://a"},"pattern":"*","lease_ttl_ms":1000,"description":"a","pending_only":true}"#,
        br#"{"streams":["a","~ds/folds/table/bootstra"]}"#,
        br#"{"type":"pull-wake","pattern":"*","wake_stream":"w/w","leases":"stream"}"#,
        br#"{"worker":"w","pending_only":true,"max_streams":8}"#,
        br#"{"wake_id":"w","generation":1,"acks":[{"stream":"a","offset":"0"}],"done":true}"#,
        br#"{"leases":[{"token":"t","wake_id":"w","generation":1,"done":true,"failed":[{"stream":"a","retry_after_ms":5}]}]}"#,
        br#"{"leases":"stream","description":null,"pattern":"*","dead_letter":{"stream":"d","max_attempts":null}}"#,
        b"a/**/b/*/%2A\na/x/y/b/c/*",
        b"a/b/**\na/b",
    ],
};

fn parse(input: &[u8]) -> bool {
    let _ = Log::default().read(Offset::ZERO, input);
    let (config, added) = (Config::parse(input), AddBody::parse(input));
    let of_config = config.iter().flat_map(|config| config.own_streams().chain(&config.streams));
    for name in of_config.chain(added.iter().flat_map(|added| &added.0)) {
        assert!(StreamName::parse(name).is_ok(), "{name}");
    }
    let others = [
        ClaimBody::parse(input).is_ok(),
        AckBody::parse(input).is_ok(),
        ReleaseBody::parse(input).is_ok(),
        RenewBody::parse(input).is_ok(),
        ReplayBody::parse(input).is_ok(),
        patch(input),
    ];
    pattern(input) | config.is_ok() | added.is_ok() | others.contains(&true)
}

/// The permission to append is checked for the stream that a patch names, so that must be the one that it sets.
fn patch(input: &[u8]) -> bool {
    let before = Config::parse(br#"{"type":"pull-wake","pattern":"*","wake_stream":"w"}"#).expect("valid settings");
    let Ok(patch) = Patch::parse(input) else { return false };
    let Ok(after) = patch.apply(&before) else { return false };
    assert_eq!(after.dead_letter.as_ref().map(|dead| &*dead.stream), patch.dead_letter_stream());
    true
}

/// The names that a token must be able to read include all that match.
fn pattern(input: &[u8]) -> bool {
    let (text, name) = split_line(input);
    let (Ok(Ok(pattern)), Ok(name)) = (str::from_utf8(text).map(Pattern::parse), str::from_utf8(name)) else {
        return false;
    };
    let contains = |part: &Part| if part.is_name { part.text == name } else { name.starts_with(&part.text) };
    if StreamName::parse(name).is_ok() && pattern.matches(name) {
        assert!(contains(&pattern.part()) && pattern.exact_parts().iter().any(contains), "{pattern:?} {name}");
    }
    true
}
