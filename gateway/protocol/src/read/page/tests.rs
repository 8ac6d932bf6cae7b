//! `Cache-Control` of pages.

use super::*;
use crate::respond::tests::head_of_page;

#[test]
fn only_what_never_changes_is_kept_and_not_for_longer_than_its_stream() {
    let now = Millis(1_000_000);
    let at = ReadFrom::At(Offset(7));
    let page = PageHead { from: at, is_continued: true, ..head_of_page() };
    let expires = |in_ms| Lifetime::ExpiresAt { text: "then".into(), at: Millis(now.0 + in_ms) };
    let table = [
        ("a page before the tail", page.clone(), "public, max-age=60"),
        (
            "the rest of a closed stream",
            PageHead { is_continued: false, closed: true, ..page.clone() },
            "public, max-age=60",
        ),
        ("up to the tail", PageHead { is_continued: false, ..page.clone() }, "no-cache"),
        ("from the start", PageHead { from: ReadFrom::Start, ..page.clone() }, "no-cache"),
        ("from the start, as an offset", PageHead { from: ReadFrom::At(Offset::ZERO), ..page.clone() }, "no-cache"),
        ("from now on", PageHead { from: ReadFrom::Now, ..page.clone() }, "no-store"),
        ("a short life", PageHead { lifetime: Lifetime::Ttl(30), ..page.clone() }, "public, max-age=15"),
        ("a very short life", PageHead { lifetime: Lifetime::Ttl(1), ..page.clone() }, "no-cache"),
        ("the end is near", PageHead { lifetime: expires(9_900), ..page.clone() }, "public, max-age=9"),
        ("the end is far", PageHead { lifetime: expires(99_000), ..page.clone() }, "public, max-age=60"),
        (
            "the beginning is trimmed",
            PageHead { retention: Retention { max_bytes: Some(9), ..Retention::default() }, ..page },
            "no-cache",
        ),
    ];
    for (what, head, expected) in table {
        assert_eq!(cache_control(&head, now), expected, "{what}");
    }
}
