//! Precedence of sources, old keys, and errors.

use super::*;

#[derive(Debug, PartialEq, Serialize, serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct Example {
    server: String,
    cores: usize,
}

impl Default for Example {
    fn default() -> Self {
        Example { server: "127.0.0.1:1".into(), cores: 1 }
    }
}

impl Settings for Example {
    const ENV_PREFIX: &'static str = "URSULA_UNUSED_PREFIX_";

    fn check(&self) -> Result<(), String> {
        if self.cores == 0 { Err("cores must be at least 1".into()) } else { Ok(()) }
    }
}

#[derive(Serialize, Default)]
struct Flags {
    cores: Option<usize>,
}

fn with_file(text: impl AsRef<[u8]>, flags: &Flags) -> Result<Example, ConfigError> {
    let file = tempfile::NamedTempFile::with_suffix("example.toml").expect("a temporary file");
    std::fs::write(file.path(), text).expect("a file that can be written");
    load(Some(file.path()), flags)
}

#[test]
fn flags_win_over_the_file_and_the_file_over_defaults() {
    let loaded = with_file("cores = 3\nserver = \"127.0.0.1:2\"", &Flags { cores: Some(4) }).expect("valid");
    assert_eq!(loaded, Example { server: "127.0.0.1:2".into(), cores: 4 });
    assert_eq!(load::<Example>(None, &Flags::default()).expect("valid"), Example::default());
}

#[test]
fn names_file_and_line_of_a_wrong_value() {
    let wrong = |text: &str| with_file(text, &Flags::default()).expect_err(text).to_string();
    for (text, words) in [
        ("\n[table]\ncorse = 3", "example.toml, line 2: table: there is no such key; there are server, cores"),
        ("# none\n\"corse\" = 3", "example.toml, line 2: corse: there is no such key; did you mean cores?"),
        ("server = \"x\"\r\ncores = \"three\"", "example.toml, line 2: cores: invalid type"),
        ("server = \"x\"\ncores = = 1", "example.toml, line 2: "),
        ("server = \u{201c}x\u{201d}", "the line has a curly quote (U+201C): write \" instead"),
        ("server = \"x\"\ncores\u{a0}= 2", "the line has a no-break space (U+00A0)"),
        ("wait_ms = 10s # long", "a value with a unit needs quotes: \"10s\""),
        ("cores = 0", "cores must be at least 1"),
    ] {
        let wrong = wrong(text);
        assert!(wrong.contains(words) && !wrong.contains("default") && !wrong.contains('\n'), "{wrong}");
    }
    let missing = load::<Example>(Some(Path::new("/does/not/exist.toml")), &Flags::default());
    assert!(missing.expect_err("no file").to_string().contains("/does/not/exist.toml"));
}

#[test]
fn localhost_is_the_loopback_address() {
    assert_eq!(socket_address("localhost:5000"), socket_address("127.0.0.1:5000"));

    for text in ["127.0.0.1:5000", "0.0.0.0:0", "[::1]:5000"] {
        assert_eq!(socket_address(text).expect("an address").to_string(), text);
    }
}

#[test]
fn other_forms_of_an_address_get_the_accepted_ones() {
    for text in ["", "5000", "localhost", "localhost:", "localhost:70000", "http://localhost:5000", "node-1:5000"] {
        assert!(socket_address(text).expect_err(text).contains("localhost:5000"));
    }
}

#[test]
fn reads_utf_16_byte_order_marks_and_all_line_ends() {
    let text = "server = \"h\u{f6}st\"\r\ncores = 3\r\n";
    let expected = Example { server: "h\u{f6}st".into(), cores: 3 };
    let utf16 =
        |to_bytes: fn(u16) -> [u8; 2]| format!("\u{feff}{text}").encode_utf16().flat_map(to_bytes).collect::<Vec<u8>>();
    let marked = [b"\xef\xbb\xbf", text.as_bytes()].concat();
    for bytes in [marked, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
        assert_eq!(with_file(bytes, &Flags::default()).expect("valid"), expected);
    }
    assert_eq!(with_file(text.replace("\r\n", "\r"), &Flags::default()).expect("valid"), expected);
    let latin = with_file(b"cores = 3\nserver = \"h\xf6st\"", &Flags::default()).expect_err("its encoding is unknown");
    assert!(latin.to_string().contains("example.toml: line 2 is not UTF-8"), "{latin}");
}

#[test]
fn loads_what_it_printed() {
    let settings = Example { server: "[::1]:7".into(), cores: 9 };
    assert_eq!(with_file(to_toml(&settings), &Flags::default()).expect("valid"), settings);
}

#[test]
fn hides_secrets() {
    #[derive(Default, Serialize, serde::Deserialize)]
    struct Guarded {
        cores: usize,
        admin_token: String,
    }
    impl Settings for Guarded {
        const ENV_PREFIX: &'static str = "URSULA_UNUSED_PREFIX_";
        fn check(&self) -> Result<(), String> {
            Ok(())
        }
    }
    let guarded = Guarded { cores: 1, admin_token: "open sesame".into() };
    assert_eq!(shown(&guarded), "cores = 1\nadmin_token = \"left out\"\n");
}

/// A setting with an old name.
#[cfg(feature = "cli")]
#[allow(unreachable_pub, reason = "declared settings are public")]
mod renamed {
    use super::super::*;

    crate::settings! {
        /// An example.
        pub struct Cache, CacheFlags;

        "Memory" {
            /// Memory for `pages`.
            ///
            /// More is
            /// faster.
            cache_bytes | ring_bytes: u64 = 7, flag "BYTES";
            /// Where the cache is saved.
            file: String, default "nowhere";
        }
    }

    impl Settings for Cache {
        const ENV_PREFIX: &'static str = "URSULA_UNUSED_PREFIX_";
        const TABLES: &'static [(&'static str, &'static [Setting])] = &[("", Cache::SETTINGS)];
        fn check(&self) -> Result<(), String> {
            if self.cache_bytes > 0 { Ok(()) } else { Err("cache_bytes must be at least 1".to_owned()) }
        }
    }

    #[derive(Debug, Default, PartialEq, Serialize, serde::Deserialize)]
    #[serde(deny_unknown_fields)]
    struct Both {
        node: Cache,
    }

    impl Settings for Both {
        const ENV_PREFIX: &'static str = "URSULA_UNUSED_PREFIX_";
        const TABLES: &'static [(&'static str, &'static [Setting])] = &[("node", Cache::SETTINGS)];
        fn check(&self) -> Result<(), String> {
            self.node.check()
        }
    }

    #[derive(Serialize, Default)]
    struct Flags {
        #[serde(rename = "node.cache_bytes")]
        new: Option<u64>,
        #[serde(rename = "node.ring_bytes")]
        old: Option<u64>,
    }

    fn load_both(text: &str, flags: &Flags) -> Result<u64, String> {
        let file = tempfile::NamedTempFile::with_suffix("example.toml").expect("a temporary file");
        std::fs::write(file.path(), text).expect("a file that can be written");
        load::<Both>(Some(file.path()), flags).map(|both| both.node.cache_bytes).map_err(|error| error.to_string())
    }

    #[test]
    fn a_flag_overrides_the_key_of_a_table() {
        assert_eq!(load_both("", &Flags::default()), Ok(7));
        assert_eq!(load_both("[node]\ncache_bytes = 1", &Flags::default()), Ok(1));
        assert_eq!(load_both("[node]\ncache_bytes = 1", &Flags { new: Some(2), old: None }), Ok(2));
    }

    #[test]
    fn errors_name_the_key_and_its_line() {
        let none = Flags::default();
        let refused = |text: &str, words: &str| {
            let error = load_both(text, &none).expect_err(text);
            assert!(error.contains(words), "{error}");
        };
        refused("[node]\ncache_bytes = true", "example.toml, line 2: node.cache_bytes: invalid type");
        refused(
            "[node]\ncache_bytes = \"1MB\"",
            "line 2: node.cache_bytes: \"1MB\" cannot be read: use a whole number",
        );
        refused("cache_bytes = 1", "line 1: cache_bytes: there is no such key; it belongs in the table [node]");
        refused("[node]\ncache_bytes = 0", "cache_bytes must be at least 1");
        refused(
            "[node]\nring_bytes = 1",
            "line 2: node.ring_bytes: there is no such key; it was renamed to cache_bytes",
        );

        let flag = load_both("", &Flags { new: None, old: Some(3) }).expect_err("an old flag");
        assert!(flag.contains("it was renamed to cache_bytes"), "{flag}");
    }

    #[test]
    fn optional_settings_are_not_printed() {
        assert_eq!(to_toml(&Cache::default()), "cache_bytes = 7\n");
    }

    #[test]
    fn the_comment_describes_a_setting() {
        assert_eq!(help(Cache::SETTINGS, "cache_bytes"), "Memory for pages");
        let [cache, file] = Cache::SETTINGS else { panic!("two settings") };
        assert_eq!(cache.paragraphs(), ["Memory for `pages`.", "More is faster."]);
        assert_eq!((cache.group, cache.old_key, file.old_key), ("Memory", Some("ring_bytes"), None));
        assert_eq!((cache.default, file.default), (None, Some("nowhere")));
    }
}
