//! Built-in folds: their expressions, the splitting of their input, their states and patches, and the merger of Yjs updates.

use bytes::Bytes;
use ursula_folds::{Fold, Input, Limits, patch};

use crate::{Target, split_line};

/// An expression, and pages on the further lines.
pub(crate) const BUILT_IN: Target = Target {
    name: "folds",
    parse: built_in,
    examples: &[
        b"count by /a\n[{\"a\":\"x\"},{\"a\":1.0}]\n[{\"b\":[]}]",
        b"latest by /a/0\n[{\"a\":[\"\\u00fc\"],\"a\":[2]}]\n[{\"a\":[3]}]",
        b"merge by /k\n[{\"k\":1,\"a\":{\"b\":1}}]\n[{\"k\":1,\"a\":{\"b\":null,\"c\":[1]}}]",
        b"sum /n by /a~1b\n[{\"n\":1.5e3,\"a/b\":true}]\n[{\"n\":-9007199254740993}]",
        b"text /t\n[{\"t\":\"a\\n\"}]\n[{\"t\":\"\\ud83d\\ude00\"}]",
        br#"json-patch
[{"op":"add","path":"/a~0","value":[1.0e1]},[{"op":"copy","from":"","path":"/a~0/-"},{"op":"move","from":"/a~0/0","path":"/b"}]]
[[{"op":"remove","path":"/a~0/0"},{"op":"test","path":"/b","value":10}]]"#,
        br#"ag-ui
[{"type":"RUN_STARTED","input":{"messages":[{"id":"a","role":"assistant"}]}},{"type":"TEXT_MESSAGE_CHUNK","messageId":"a","delta":"x"}]
[{"type":"TOOL_CALL_CHUNK","toolCallId":"c","delta":"{"},{"type":"TOOL_CALL_RESULT","messageId":"t","toolCallId":"c","content":""}]
[{"type":"STATE_DELTA","delta":[{"op":"add","path":"/a","value":1}]},{"type":"MESSAGES_SNAPSHOT","messages":[{"id":"t"}]}]"#,
        b"state partial\n[{\"type\":\"u\",\"key\":\"1\",\"value\":{\"a\":1},\"headers\":{\"operation\":\"insert\"}}]\n\
          [{\"type\":\"u\",\"key\":\"1\",\"headers\":{\"operation\":\"delete\"}},{\"headers\":{\"control\":\"reset\"}}]",
    ],
};

/// A byte that says where the first page ends, and updates that each follow their length.
pub(crate) const YJS: Target = Target {
    name: "yjs",
    parse: yjs,
    examples: &[
        // A text of three characters, one more after it, and the deletion of the second.
        b"\x05\x0d\x01\x01\x07\x00\x04\x01\x01t\x03abc\x00\x0a\x01\x01\x07\x03\x84\x07\x02\x01d\x00\x06\x00\x01\x07\x01\x01\x01",
        // A map with a list in it.
        b"\x09\x12\x01\x01\x09\x00\x28\x01\x01m\x01k\x01\x75\x02\x7d\x05\x77\x00\x00",
    ],
};

fn built_in(input: &[u8]) -> bool {
    let (text, pages) = split_line(input);
    let Ok(Ok(fold)) = str::from_utf8(text).map(Fold::parse) else { return false };
    assert_eq!(Fold::parse(fold.id()).map(|again| again.id().to_owned()).ok().as_deref(), Some(fold.id()));
    // Streams of these types are not checked when they are appended to.
    for input in [Input::Lines, Input::Values, Input::Bytes] {
        run(&fold, input, pages.split_inclusive(|byte| *byte == b'\n'));
    }
    let is_checked = |page: &&[u8]| page.starts_with(b"[") && serde_json::from_slice::<serde_json::Value>(page).is_ok();
    let compact = |page: &[u8]| !page.iter().any(u8::is_ascii_whitespace);
    run(&fold, Input::Json, pages.split(|byte| *byte == b'\n').filter(is_checked).filter(|page| compact(page)))
}

fn yjs(input: &[u8]) -> bool {
    let (Ok(fold), Some((first, updates))) = (Fold::parse("yjs"), input.split_first()) else { return false };
    let (before, after) = updates.split_at(updates.len().min(usize::from(*first)));
    // Clients publish snapshots, too.
    drop(fold.start(Input::Binary, &limits()).map(|mut instance| instance.load(updates)));
    run(&fold, Input::Binary, [before, after].into_iter())
}

fn limits() -> Limits {
    Limits { state_bytes: 64 << 10, ..Limits::default() }
}

/// Folds pages. Each state can be loaded and saved unchanged. Returns whether no event was refused.
fn run<'a>(fold: &Fold, input: Input, pages: impl Iterator<Item = &'a [u8]>) -> bool {
    let start = || fold.start(input, &limits());
    let (Ok(mut instance), mut before) = (start(), Bytes::new()) else { return false };
    instance.skip_refused();
    for page in pages.take(8) {
        let Ok(state) = instance.fold(page).and_then(|()| instance.save()) else { return false };
        let again = start().and_then(|mut again| again.load(&state).and_then(|()| again.save()));
        assert_eq!(again.as_ref().map_err(ToString::to_string), Ok(&state));
        if fold.content_type() == "application/json" && !before.is_empty() {
            drop(patch::diff(&before, &state));
        }
        before = state;
    }
    instance.skipped() == 0
}
