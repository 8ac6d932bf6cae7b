//! Splitting of JSON input into messages, for reads of any size.

use super::*;

/// The messages of an input that is read in parts of `size` bytes.
fn found(input: &str, size: usize) -> Result<Vec<String>, String> {
    let (mut messages, mut bytes, mut found) = (Messages::default(), BytesMut::new(), Vec::new());
    let mut parts = input.as_bytes().chunks(size);
    let mut is_all = false;
    loop {
        match messages.take(&mut bytes, is_all).map_err(|failure| failure.text)? {
            Found::Message(message) => found.push(String::from_utf8_lossy(&message).into_owned()),
            Found::End => return Ok(found),
            Found::Part => match parts.next() {
                Some(part) => bytes.extend_from_slice(part),
                None => is_all = true,
            },
        }
    }
}

#[track_caller]
fn assert_found(input: &str, expected: &[&str]) {
    for size in 1..=input.len() {
        assert_eq!(
            found(input, size).as_deref(),
            Ok(&*expected.iter().map(|&text| text.to_owned()).collect::<Vec<_>>())
        );
    }
}

#[test]
fn splits_lines() {
    assert_found(
        "{\"a\": 1}\n\n[1, [2]]\r\n  \"x\\ny\"  \n12\nnull",
        &["{\"a\": 1}", "[1, [2]]", "\"x\\ny\"", "12", "null"],
    );
    assert_found("[1, 2]\n\n[3]", &["[1, 2]", "[3]"]);
    assert_found("\r\n \n", &[]);
}

#[test]
fn splits_values_over_several_lines_and_elements_of_arrays() {
    assert_found("{\n  \"a\": [\n1, 2]\n}\n{\"b\":3} 45\n", &["{\n  \"a\": [\n1, 2]\n}", "{\"b\":3}", "45"]);
    assert_found("[\n  {\"a\": 1},\r\n  [2],\n  12 ,\"]\"\n]\n", &["{\"a\": 1}", "[2]", "12", "\"]\""]);
    assert_found("[\n]\n", &[]);
    assert_found("[{\"a\":1},\n{\"a\":2}]", &["{\"a\":1}", "{\"a\":2}"]);
}

#[test]
fn errors_name_the_line() {
    for (input, words) in [
        ("8\n9\n{\"cut\":", "line 3 is not JSON: EOF while parsing a value at column 7; each line must be"),
        ("8\n9\n{\"cut\":\n10\n", "line 3 is not JSON"),
        ("[1, 2]", "the only line is an array"),
        ("\n []\n\n", "the only line is an array"),
        ("1\n2 3\n", "line 2 is not JSON: trailing characters at column 3"),
        ("a,b\n1,2\n", "line 1 is not JSON: expected value at column 1"),
        ("{\"cut\":\n1", "line 2 is not JSON"),
        ("[\n1,\n2", "line 3 is not JSON: the array has no end"),
        ("[\n1\n2]", "line 3 is not JSON: a comma or the end of the array must follow"),
        ("[\n1,\n]", "line 3 is not JSON: expected value"),
    ] {
        let failure = found(input, input.len()).expect_err(input);
        assert!(failure.contains(words), "{failure}");
    }
}

#[test]
fn a_number_at_the_end_of_a_cut_array_is_no_message() {
    let (mut messages, mut bytes) = (Messages::default(), BytesMut::from("[\n100,\n23"));

    assert_eq!(messages.take(&mut bytes, true).ok(), Some(Found::Message("100".into())));
    assert!(messages.take(&mut bytes, true).is_err());
}

#[test]
fn splits_an_array_that_is_larger_than_a_message() {
    let element = format!("\"{}\"", "x".repeat(1 << 20));
    let array = format!("[{}]", vec![element.as_str(); 20].join(","));
    assert!(found(&array, 1 << 20).is_ok_and(|found| found == vec![element; 20]));
    let failure = found(&"7".repeat(MESSAGE_BYTES_MAX + 1), 1 << 20).expect_err("too long");
    assert!(failure.contains("line 1: a message is longer than"), "{failure}");
}
