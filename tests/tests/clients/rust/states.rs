//! States that the library computes, and their checkpoints.

use super::*;

fn fold(name: &str) -> fn(&mut Value, Value) {
    match name {
        "sum" => |sum, message| *sum = json!(sum.as_i64().unwrap_or(0) + message["add"].as_i64().unwrap_or(0)),
        "put" => |state, message| {
            let key = message["key"].as_str().expect("a key");
            let members = state.as_object_mut().expect("an object");
            match message.get("value") {
                Some(value) => drop(members.insert(key.to_owned(), value.clone())),
                None => drop(members.remove(key)),
            }
        },
        "join" => {
            |text, message| *text = json!([text.as_str(), message.as_str()].map(Option::unwrap_or_default).concat())
        }
        name => panic!("{name}"),
    }
}

fn at<'a>(state: &'a Value, path: &Value) -> Option<&'a Value> {
    path.as_array().expect("a path").iter().try_fold(state, |state, part| match part.as_str() {
        Some(key) => state.get(key),
        None => state.get(usize::try_from(part.as_u64()?).ok()?),
    })
}

#[test]
fn states_are_those_of_the_shared_cases() {
    let server = Server::dev();
    let file = std::fs::read_to_string(format!("{CLIENTS}/testing/vectors/state.json")).expect("the cases");
    let vectors: Value = serde_json::from_str(&file).expect("JSON");
    let list = |value: &Value| value.as_array().expect("a list").clone();
    let number = |value: &Value| usize::try_from(value.as_u64().expect("a number")).expect("it is small");
    block(async {
        for (index, case) in list(&vectors["cases"]).iter().enumerate() {
            let stream = client(&server.base_url).stream(&format!("states/{index}"));
            let writer = stream.writer("a");
            // The offset after each event, and its time if the server knows it.
            let mut ends = vec![(Offset::from(START), None)];
            for event in list(&case["events"]) {
                writer.append(&event).await.expect("it is accepted");
                let next = writer.flush().await.expect("it is stored").next.expect("an offset");
                let events = stream.read(&ends[ends.len() - 1].0).into_vec().await.expect("events");
                ends.push((next, events[0].time));
            }
            let state = stream.state(case["initial"].clone(), fold(case["fold"].as_str().expect("a name")));
            assert_eq!(state.now().await.expect("a state"), case["now"], "{}", case["name"]);
            for at in list(&case["at"]) {
                let after = number(&at["after"]);
                assert_eq!(state.at(&ends[after].0).await.expect("a state"), at["state"], "{at}");
                // Events of the same millisecond belong together.
                if let Some(time) =
                    ends[after].1.filter(|_| ends.get(after + 1).is_none_or(|next| next.1 != ends[after].1))
                {
                    assert_eq!(state.at(time).await.expect("a state"), at["state"], "{at} by its time");
                }
            }
            for diff in list(&case["diff"]) {
                let (from, to) = (&ends[number(&diff["from"])].0, &ends[number(&diff["to"])].0);
                let changes = state.diff(from, to).await.expect("differences");
                assert_eq!(serde_json::to_value(changes).expect("JSON"), diff["changes"], "{diff}");
            }
            let events = stream.read(Position::Start).into_vec().await.expect("events");
            for first in list(&case["first"]) {
                let found =
                    state.first(|state| at(state, &first["path"]) == Some(&first["value"])).await.expect("an answer");
                let index = found.and_then(|found| events.iter().position(|event| event.offset == found.offset));
                assert_eq!(json!(index), first["event"], "{first}");
            }
        }
    });
}

#[test]
fn checkpoints_replace_trimmed_messages() {
    let server = Server::dev();
    block(async {
        let stream = client(&server.base_url).stream("checkpoints");
        let settings = Settings { trims_at_snapshot: true, ..Settings::default() };
        let settings = Settings { content_type: Some("application/json".to_owned()), ..settings };
        stream.create(&settings).await.expect("a stream");
        let writer = stream.writer("a");
        for number in 1..=2000_u64 {
            writer.append(&number).await.expect("it is accepted");
        }
        writer.flush().await.expect("all are stored");
        let sum = |name: &str| stream.state(0, |sum: &mut u64, number: u64| *sum += number).checkpoints(name);
        assert_eq!(sum("a").now().await.expect("a state"), 2_001_000);
        let snapshot = stream.snapshot().await.expect("an answer").expect("a checkpoint");
        assert_eq!(
            (&*snapshot.content_type, snapshot.json::<u64>().expect("JSON")),
            ("application/json; fold=\"a\"", 2_001_000)
        );
        writer.append(&1).await.expect("it is accepted");
        writer.flush().await.expect("it is stored");
        assert_eq!(sum("a").now().await.expect("a state"), 2_001_001);
        let other = sum("b").now().await.expect_err("its messages were trimmed");
        assert!(other.to_string().contains("no checkpoint of this state"), "{other}");
    });
}
