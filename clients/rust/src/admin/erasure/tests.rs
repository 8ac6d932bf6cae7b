//! Pieces and previews of erasures.

use serde_json::json;

use super::*;
use crate::ErrorKind;
use crate::scripted::{Scripted, error, response};

fn piece(id: &str, streams: u64, next: Option<&str>) -> String {
    let time = "2030-01-31T12:00:00Z";
    let body = json!({
        "id": id, "status": "pending", "requested_at": time, "deadline": time, "streams": streams, "next": next,
    });
    response(202, &[], &body.to_string())
}

fn of_ada() -> Filter {
    Filter::default().condition("/user=ada")
}

#[tokio::test]
async fn erases_in_pieces_and_retries_one() {
    let lost = String::new();
    let server = Scripted::start([piece("1", 3, Some("a")), lost, piece("2", 0, Some("b")), piece("3", 2, None)]).await;
    let mut counts = Vec::new();
    let streams = Erase::prefix("run").matching(of_ada()).open_ended(true);
    let erasure = server.client.erase_with_progress(&streams, |count| counts.push(count)).await.expect("an erasure");
    assert_eq!((&*erasure.id, erasure.streams, counts), ("3", Some(5), vec![3, 3]));
    for (request, after) in server.requests().iter().zip(["", "&after=a", "&after=a", "&after=b"]) {
        let query =
            format!("?matching=true&within=run&where=%2Fuser%3Dada&open-ended=true&forks=false&limit=10000{after}");
        assert!(request.ends_with(&query), "{request}");
    }
}

#[tokio::test]
async fn a_failure_after_the_first_piece_may_be_applied() {
    let server = Scripted::start([piece("1", 3, Some("a")), error(403, "forbidden")]).await;
    assert!(server.client.erase(&Erase::all()).await.expect_err("it is refused").may_be_applied());
}

#[tokio::test]
async fn a_preview_continues_after_an_empty_page() {
    let pages = [r#"{"streams":[],"next":"a"}"#, r#"{"streams":[{"name":"run","deleted":true}]}"#];
    let server = Scripted::start(pages.map(|page| response(200, &[], page))).await;
    let selected = server.client.preview_erasure(&Erase::all()).into_vec().await.expect("a preview");
    assert_eq!(selected, [SelectedStream { name: "run".to_owned(), is_deleted: true, bucket: None }]);
}

#[tokio::test]
async fn sends_no_selection_that_could_erase_more() {
    let server = Scripted::start([]).await;
    for unclear in [
        Erase::all().matching(Filter::default()),
        Erase::all().matching(of_ada().contains("text")),
        Erase::prefix("").matching(of_ada()),
        Erase::prefix("user/1"),
        Erase::prefix("user/1").matching(of_ada()),
        Erase::stream("run").before(SystemTime::UNIX_EPOCH),
    ] {
        assert_eq!(server.client.erase(&unclear).await.expect_err("it is unclear").kind(), ErrorKind::Invalid);
    }
    assert!(server.requests().is_empty());
}
