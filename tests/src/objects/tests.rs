//! The search in objects.

use super::*;

fn compress(bytes: &[u8]) -> Vec<u8> {
    zstd::bulk::compress(bytes, 1).unwrap()
}

#[test]
fn finds_a_text_that_only_a_later_compressed_block_has() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("packs/object");
    let first = compress(&[7; 1000]);
    let second = compress("secret ".repeat(100).as_bytes());
    fs::create_dir(folder.path().join("packs")).unwrap();
    fs::write(&path, [&b"start"[..], &first, &ZSTD_MAGIC, &second, b"name"].concat()).unwrap();

    let search = |text: &str| Matches::of(text, folder.path());
    assert_eq!(search(&"secret ".repeat(5)), Matches { stored: Vec::new(), compressed: vec![path.clone()] });
    assert_eq!(search("name"), Matches { stored: vec![path], compressed: Vec::new() });
    assert!(search("absent").is_empty());
}

#[test]
fn noise_does_not_shrink() {
    let bytes = [noise(0, 30_001), noise(1, 30_001)].concat();
    assert_eq!(bytes.len(), 60_002);
    assert!(compress(&bytes).len() > bytes.len());
}
