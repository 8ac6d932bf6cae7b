//! Recognizes the records that the steps of other libraries append to the stream of their event. They are no work.

use serde::Deserialize;

use crate::{Event, EventData};

const TYPES: [&str; 3] = ["STEP_STARTED", "STEP_FINISHED", "STEP_FAILED"];

#[derive(Deserialize)]
struct StepRecord {
    r#type: String,
    /// `SUBSCRIPTION@POSITION`. The steps of AG-UI have the same types, but not this member.
    event: String,
}

pub(super) fn is_record_of_step(event: &Event) -> bool {
    let EventData::Json(json) = &event.data else { return false };
    // A struct can also be read from an array.
    let is_object = json.starts_with(b"{");
    let record = serde_json::from_slice::<StepRecord>(json).ok().filter(|_| is_object);

    record.is_some_and(|record| TYPES.contains(&&*record.r#type) && names_an_event(&record.event))
}

fn names_an_event(text: &str) -> bool {
    text.rsplit_once('@').is_some_and(|(subscription, position)| {
        !subscription.is_empty() && !position.is_empty() && position.bytes().all(|digit| digit.is_ascii_digit())
    })
}
