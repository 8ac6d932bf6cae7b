//! A frame gives exactly its content, or nothing.

use super::{compress, decompress};

#[test]
fn leaves_input_that_does_not_shrink() {
    assert_eq!(compress(b"short"), None);
    assert_eq!(compress(&(0..=255).collect::<Vec<u8>>()), None);
}

#[test]
fn refuses_another_size_and_a_cut_off_frame() {
    let content = b"token ".repeat(10_000);
    let frame = compress(&content).expect("it shrinks");
    for bytes in [0, 100, content.len() - 1, content.len() + 1] {
        assert_eq!(decompress(&frame, bytes), None, "{bytes} bytes");
    }
    for end in 0..frame.len() {
        assert_eq!(decompress(&frame[..end], content.len()), None, "cut at {end}");
    }
    assert_eq!(decompress(&frame, content.len()), Some(content));
}
