//! Lists and searches while streams change, and what they show to whom.

use tempfile::TempDir;
use ursula_tests::run;

use super::*;

fn names(entries: &[Value], field: &str) -> Vec<String> {
    let name = |entry: &Value| {
        let mark = if entry["maybe_repeated"] == true { "?" } else { "" };
        format!("{}{mark}", entry[field].as_str().expect("a name"))
    };
    entries.iter().map(name).collect()
}

fn streams(page: &Value) -> Vec<String> {
    names(page["streams"].as_array().expect("streams"), "name")
}

#[test]
fn streams_that_move_between_two_pages_follow_at_the_end() {
    let server = Server::dev();
    let mut http = server.connect();
    for name in ["a", "b", "c", "d"] {
        must(&mut http, "PUT", &format!("/default/{name}"), &[JSON], "1");
    }
    let (list, search) = ("/default?list&order=recent&limit=", "/default?contains=1&limit=");
    let all = streams(&values(&get(&mut http, &format!("{list}4")))[0]);
    let (listed, found) =
        (values(&get(&mut http, &format!("{list}1"))).remove(0), get(&mut http, &format!("{search}1")));
    assert_eq!([streams(&listed), names(&values(&found), "stream")], [&all[..1]; 2]);

    let mut moved = [all[0].clone(), all[2].clone()];
    moved.iter().for_each(|name| drop(must(&mut http, "POST", &format!("/default/{name}"), &[JSON], "2")));
    must(&mut http, "PUT", "/default/new", &[JSON], "1");
    moved.sort();
    let expected = [all[1].clone(), all[3].clone(), format!("{}?", moved[0]), format!("{}?", moved[1])];
    let (after_list, after_search) = (listed["next"].as_str().expect("a cursor"), header(&found, "stream-next-page"));
    let listed = values(&get(&mut http, &format!("{list}9&after={after_list}"))).remove(0);
    let found = get(&mut http, &format!("{search}9&after={after_search}"));
    assert_eq!([streams(&listed), names(&values(&found), "stream")], [expected.clone(), expected]);
    assert!(listed["next"].is_null() && !has_more(&found));

    for other in [
        format!("{list}9&prefix=a&after={after_list}"),
        format!("{search}9&after={after_list}"),
        format!("{search}9&last=1&after={after_search}"),
    ] {
        assert!(http.request("GET", &other, &[], "").has_code("invalid_query"), "{other}");
    }
}

#[test]
fn attributes_stay_with_their_stream() {
    let server = Server::dev();
    let mut http = server.connect();
    must(&mut http, "PUT", "/kept", &[("Bucket-Keep-Deleted", "60")], "");
    let create = |http: &mut Http, text| {
        header(&must(http, "PUT", "/kept/a", &[("Stream-Attributes", text)], ""), "stream-attributes")
    };
    assert_eq!([create(&mut http, r#"{"n":1}"#), create(&mut http, r#"{"n":2}"#)], ["stored", "ignored"]);
    must(&mut http, "PUT", "/kept/fork", &[("Stream-Forked-From", "/kept/a")], "");
    must(&mut http, "DELETE", "/kept/a", &[], "");
    assert_eq!(streams(&values(&get(&mut http, "/kept?list&order=recent"))[0]), ["fork"]);
    must(&mut http, "POST", "/kept/__ds/undelete/a?as=copy", &[], "");
    must(&mut http, "POST", "/kept/__ds/undelete/a", &[], "");
    assert_eq!(streams(&values(&get(&mut http, "/kept?list&where=/n=1"))[0]), ["a", "copy"]);
    assert_eq!(get(&mut http, "/kept/__ds/attributes/fork").text(), "{}");
}

#[test]
fn the_source_of_a_fork_is_named_only_to_a_client_that_may_read_it() {
    let folder = TempDir::new().expect("a folder");
    let path = |name: &str| folder.path().join(name).to_str().expect("text").to_owned();
    assert!(run("ursula", &["token", "key", &path("key")], &[]).status.success());
    let server = Server::dev_with(&["--token-keys", &path("key.json")]);
    let token = |more: &[&str]| {
        let create = ["token", "create", "--key", &path("key.pem"), "--bucket", "shop"];
        format!("Bearer {}", String::from_utf8_lossy(&run("ursula", &[&create, more].concat(), &[]).stdout).trim())
    };
    let (all, some) = (token(&["--allow", "read,create,manage"]), token(&["--allow", "read", "--prefix", "open/"]));
    let (all, some, mut http) = (("Authorization", &*all), ("Authorization", &*some), server.connect());
    must(&mut http, "PUT", "/shop", &[all, ("Bucket-Public", "true")], "");
    must(&mut http, "PUT", "/shop/secret/%C3%BC%20a", &[all], "");
    must(&mut http, "PUT", "/shop/open/fork", &[all, ("Stream-Forked-From", "/shop/secret/%C3%BC%20a")], "");
    for (headers, source) in [(&[all][..], Some("/shop/secret/%C3%BC%20a")), (&[some], None), (&[], None)] {
        let head = must(&mut http, "HEAD", "/shop/open/fork", headers, "");
        assert!(head.header("stream-source") == source && head.header("stream-source-offset").is_some());
        let listed = http.request("GET", "/shop?list&order=name&prefix=open/", headers, "");
        assert_eq!(values(&listed)[0]["streams"][0]["forked_from"].as_str(), source);
    }
    assert_eq!(values(&must(&mut http, "GET", "/shop?list&delimiter=/", &[some], ""))[0]["folders"], json!(["open/"]));
    assert_eq!(http.request("GET", "/shop?contains=a", &[], "").status, 401);
}

#[test]
fn the_position_of_a_list_leads_to_all_later_changes_without_their_data() {
    let server = Server::dev();
    let mut http = server.connect();
    for name in ["kept", "removed"] {
        must(&mut http, "PUT", &format!("/default/chats/{name}"), &[JSON], "1");
    }
    let list = values(&get(&mut http, "/default?list&order=recent&prefix=chats/")).remove(0);

    must(&mut http, "PUT", "/default/chats/new", &[JSON], "1");
    must(&mut http, "POST", "/default/chats/kept", &[JSON], "2");
    must(&mut http, "PATCH", "/default/__ds/attributes/chats/kept", &[], r#"{"title":"a"}"#);
    must(&mut http, "DELETE", "/default/chats/removed", &[], "");

    let after = list["position"].as_str().expect("a position");
    let url = format!("/default?live=sse&prefix=chats/&attributes=true&data=false&after={after}");
    let mut events = Events::open_url(&server, &url);
    let changes = std::iter::from_fn(|| events.next_event()).take_while(|event| event.kind != "control");

    let name = |data: &str| serde_json::from_str::<Value>(data).expect("JSON")["stream"].to_string();
    let mut changes = Vec::from_iter(changes.map(|event| format!("{} {}", event.kind, name(&event.data))));
    changes.sort();
    assert_eq!(changes, [r#"attributes "chats/kept""#, r#"created "chats/new""#, r#"deleted "chats/removed""#]);
}
