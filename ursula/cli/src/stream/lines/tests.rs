//! Splitting of an input into records, and how much of it is stored.

use ursula_client::Client;

use super::*;

/// The records of an input, and the lines on which they end.
async fn records(content_type: &str, text: &'static str) -> Vec<(String, u64)> {
    let messages = (ContentKind::of(content_type) == ContentKind::Json).then(Messages::default);
    let input = Input::new(std::io::Cursor::new(text), None);
    let mut records = Records { input, messages, lines: 0 };
    let mut found = Vec::new();
    while let Some(record) = records.next().await.expect("it is valid") {
        found.push((String::from_utf8_lossy(&record).into_owned(), records.line()));
    }
    found
}

#[tokio::test]
async fn lines_are_records() {
    let expected = [("a\r\n", 1), ("\n", 2), ("b\n", 3)].map(|(text, line)| (text.to_owned(), line));
    assert_eq!(records("text/plain", "a\r\n\nb").await, expected);
    let expected = [("1", 1), ("[2]", 4)].map(|(text, line)| (text.to_owned(), line));
    assert_eq!(records("application/json", "1\n\n\n[2]\n").await, expected);
}

#[tokio::test]
async fn progress_counts_empty_lines_before_a_record() {
    let progress = Progress::default();
    for (appended, line) in [(0, 1), (1, 4), (2, 5), (3, 9)] {
        progress.at(appended, line);
    }
    let lines = [1, 2, 3, 4].map(|records| records + progress.empty_lines_before(records));
    assert_eq!(lines, [1, 4, 5, 9]);
    assert_eq!(progress.after("over"), "over; no line was stored before");
    let client = Client::new("http://127.0.0.1:1").expect("a client");
    progress.writer.set(client.stream("a").writer("b")).expect("the first one");
    assert_eq!(progress.after("over"), "over; no line was stored before");
}
