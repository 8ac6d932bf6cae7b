//! States that JSON keeps, and those that it changes.

use std::collections::{HashMap, HashSet};

use super::json;

#[test]
fn every_finite_float_is_kept() {
    let floats: Vec<f64> = (1..1200).map(|number| 1.0 / f64::from(number) * 1e-3).collect();
    let read: Vec<f64> = serde_json::from_slice(&json(&floats).expect("the same")).expect("JSON");
    assert_eq!(read, floats);
}

#[test]
fn the_order_of_hash_maps_and_sets_does_not_count() {
    let state: HashMap<u32, HashSet<String>> =
        (0..50).map(|key| (key, (0..key).map(|n| n.to_string()).collect())).collect();
    assert!(json(&state).is_ok());
    assert!(json(&serde_json::json!({ "a": [1, -1, 0.5, null, "b", true] })).is_ok());
}

#[test]
fn a_state_that_would_change_is_refused() {
    assert!(json(&f64::INFINITY).is_err());
    assert!(json(&Some(f64::INFINITY)).is_err());
    assert!(json(&vec![Some(f32::NAN)]).is_err());
    assert!(json(&Some(None::<u8>)).is_err());
    assert!(json(&HashMap::from([((1, 2), 3)])).is_err());
}

#[tokio::test]
async fn no_write_turns_a_float_into_null() {
    let server = crate::scripted::Scripted::start([]).await;
    let stream = server.client.stream("a");
    let value = HashMap::from([("cost", f64::NAN)]);
    let timer = crate::Timer::after(std::time::Duration::ZERO).data(&value);

    for refusal in [
        stream.append(&value).await.err(),
        stream.append_many([None, Some(f32::INFINITY)]).await.err(),
        stream.update_attributes(&value).await.err(),
        stream.set_timer("a", timer).await.err(),
    ] {
        assert!(refusal.is_some_and(|refusal| refusal.message().contains("would become null")));
    }
    assert!(server.requests().is_empty());
}
