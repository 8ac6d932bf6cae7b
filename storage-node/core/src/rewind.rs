//! Takes the times of a restored stream back to the present, if the time of its old group was ahead of the clocks.
//! Absolute deadlines stay as they are.

use std::sync::Arc;

use ursula_common::{Millis, Stamp};

use crate::{Deletion, StreamMetadata};

impl StreamMetadata {
    /// Lets the durations that began after `now` begin again.
    pub fn rewind_durations(&mut self, now: Millis) {
        let stream = Arc::make_mut(&mut self.stream);
        if let Some(timers) = stream.timers_mut() {
            for pending in &mut timers.pending {
                pending.since = pending.since.min(now);
            }
        }

        if let Some(retained) = stream.retained_mut() {
            for boundary in retained.boundaries.iter_mut().chain([&mut retained.run]) {
                boundary.time = boundary.time.min(now);
            }
        }

        if let Some(Deletion { at, kept_until }) = stream.deletion()
            && at > now
        {
            stream.set_deletion(Some(Deletion { at: now, kept_until: now.after(kept_until.since(at)) }));
        }

        if let Some(rare) = &mut stream.rare {
            for producer in &mut rare.producers {
                producer.at = producer.at.min(now);
            }
        }
        stream.indexed = stream.due_at().unwrap_or_default();
    }

    /// Replaces the commit times after `now` with it. The caller does the same with those of the records.
    pub fn rewind_commit_times(&mut self, now: Millis) {
        let stream = Arc::make_mut(&mut self.stream);
        stream.created = stream.created.min(Stamp::at(now));
        stream.appended = stream.appended.min(Stamp::at(now));
        stream.touched = stream.touched.min(now);
        stream.indexed = stream.due_at().unwrap_or_default();
    }
}
