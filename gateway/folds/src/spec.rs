//! [`Spec`]: the description of a built-in fold, such as `sum /usage/tokens by /model`.

use std::fmt;

use ursula_common::json::Pointer;

/// The longest description.
const SPEC_BYTES_MAX: usize = 1024;

/// The description of a built-in fold.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Spec {
    pub(crate) kind: Kind,
    /// The part of an event that is folded.
    pub(crate) value: Pointer,
    /// The part of an event that selects one of several states.
    pub(crate) key: Option<Pointer>,
}

/// What a built-in fold computes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Kind {
    Latest,
    Merge,
    Text,
    Count,
    Sum,
    State,
    /// `state partial`: an update keeps the members that it lacks.
    PartialState,
    JsonPatch,
    AgUi,
    Yjs,
}

const KINDS: [Kind; 9] = [
    Kind::State,
    Kind::Latest,
    Kind::Merge,
    Kind::Text,
    Kind::Count,
    Kind::Sum,
    Kind::JsonPatch,
    Kind::AgUi,
    Kind::Yjs,
];

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Kind::Latest => "latest",
            Kind::Merge => "merge",
            Kind::Text => "text",
            Kind::Count => "count",
            Kind::Sum => "sum",
            Kind::State => "state",
            Kind::PartialState => "state partial",
            Kind::JsonPatch => "json-patch",
            Kind::AgUi => "ag-ui",
            Kind::Yjs => "yjs",
        }
    }

    /// Whether a part of the event can be selected, and a key.
    fn accepts(self) -> (bool, bool) {
        match self {
            Kind::Latest | Kind::Merge | Kind::Text | Kind::Count | Kind::Sum => (true, true),
            Kind::JsonPatch | Kind::AgUi | Kind::Yjs => (true, false),
            Kind::State | Kind::PartialState => (false, false),
        }
    }

    /// The part of an event that is folded if the description names none.
    fn value(self) -> &'static str {
        match self {
            Kind::Yjs => "/update",
            Kind::Latest
            | Kind::Merge
            | Kind::Text
            | Kind::Count
            | Kind::Sum
            | Kind::State
            | Kind::PartialState
            | Kind::JsonPatch
            | Kind::AgUi => "",
        }
    }
}

impl Spec {
    pub(crate) fn parse(text: &str) -> Result<Spec, String> {
        if text.len() > SPEC_BYTES_MAX {
            return Err(format!("the description of a fold has at most {SPEC_BYTES_MAX} bytes"));
        }
        let mut words = text.split_ascii_whitespace().peekable();
        let name = words.next().unwrap_or_default();
        let Some(kind) = KINDS.into_iter().find(|kind| kind.name() == name) else {
            let names = KINDS.map(Kind::name).join(", ");
            return Err(format!("{name:?} is not a built-in fold: use one of {names}"));
        };
        let is_partial = kind == Kind::State && words.next_if_eq(&"partial").is_some();
        let kind = if is_partial { Kind::PartialState } else { kind };
        let value = words.next_if(|word| *word != "by");
        let key = words.next_if(|word| *word == "by").map(|_| words.next().unwrap_or_default());
        if key == Some("") {
            return Err(format!("{text:?} lacks a JSON pointer after \"by\", such as {name} by /id"));
        }
        if let Some(word) = words.next() {
            return Err(format!("{word:?} does not belong into {text:?}: use NAME [VALUE] [by KEY]"));
        }
        let (accepts_value, accepts_key) = kind.accepts();
        if value.is_some() && !accepts_value {
            return Err(format!("the fold {name} has no parameters other than \"partial\""));
        }
        if key.is_some() && !accepts_key {
            return Err(format!("the fold {name} has no key"));
        }
        let value = Pointer::parse(value.unwrap_or(kind.value()))?;
        let spec = Spec { kind, value, key: key.map(Pointer::parse).transpose()? };
        // Gateways store this form, and parse it again.
        if spec.to_string().len() > SPEC_BYTES_MAX {
            return Err(format!("the description of a fold has at most {SPEC_BYTES_MAX} bytes after percent-encoding"));
        }
        Ok(spec)
    }

    /// The content type of the state.
    pub(crate) fn content_type(&self) -> &'static str {
        match (self.kind, &self.key) {
            (Kind::Yjs, _) => "application/x-yjs-update",
            (Kind::Text, None) => "text/plain; charset=utf-8",
            _ => "application/json",
        }
    }
}

impl fmt::Display for Spec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.name())?;
        let value = self.value.to_string();
        if value != self.kind.value() {
            write!(f, " {value}")?;
        }
        match &self.key {
            Some(key) => write!(f, " by {key}"),
            None => Ok(()),
        }
    }
}
