//! Counts the rare situations that a simulation reaches, so that a test can prove that its seed still reaches one.
//!
//! Code marks a situation with a log event that has the field `situation`, at the level `debug` or above.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::{Arc, Mutex, PoisonError};

use tracing::field::{Field, Visit};
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::Context;

const FIELD: &str = "situation";

/// How often each situation was reached. Clones share the counts.
#[derive(Clone, Default)]
pub(crate) struct Situations(Arc<Mutex<BTreeMap<String, u64>>>);

impl Situations {
    /// Whether these events mark a situation.
    pub(crate) fn is_mark(metadata: &Metadata<'_>) -> bool {
        metadata.fields().field(FIELD).is_some()
    }

    pub(crate) fn counts(&self) -> BTreeMap<String, u64> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl<S: Subscriber> Layer<S> for Situations {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        event.record(&mut self.clone());
    }
}

impl Visit for Situations {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == FIELD {
            *self.0.lock().unwrap_or_else(PoisonError::into_inner).entry(value.to_owned()).or_default() += 1;
        }
    }

    fn record_debug(&mut self, _: &Field, _: &dyn Debug) {}
}
