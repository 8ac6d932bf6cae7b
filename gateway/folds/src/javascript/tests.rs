//! Tests of packing scripts. `tests/tests/commands/fold_modules.rs` runs some.

use super::*;

#[test]
fn writes_the_script_after_the_mark() {
    let engine = [&b"\0asm..."[..], MARK, &[0; 10], b"code"].concat();
    let module = pack(&engine, "reduce()").expect("it fits");
    assert_eq!(module, [&b"\0asm..."[..], MARK, b"reduce()", &[0; 2], b"code"].concat());
    for (engine, script, message) in [
        (&engine[..], "0123456789", "the script has 10 bytes, and the engine has room for 10"),
        (&engine[..], "a\0", "contains a zero"),
        (&module[..], "a", "room for 0"),
        (&b"\0asm"[..], "a", "not the engine"),
    ] {
        let error = pack(engine, script).expect_err(message);
        assert!(error.to_string().contains(message), "{error}");
    }
}

#[test]
fn recognises_an_engine_from_other_sources() {
    assert!(is_current(format!("\0asm URSULA-FOLD-ENGINE {}\0", engine_version()).as_bytes()));
    assert!(!is_current(b"\0asm URSULA-FOLD-ENGINE 000000000000\0"));
    assert!(!is_current(MARK));
}
