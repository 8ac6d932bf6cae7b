//! Which errors are damage.

use super::*;

fn read_failing(errno: Errno, times: usize) -> io::Result<()> {
    let mut errors = std::iter::repeat_n(errno, times);
    read(Path::new("file"), 7, || errors.next().map_or(Ok(()), |errno| Err(errno.into())))
}

#[test]
fn only_a_lasting_error_is_damage() {
    read_failing(Errno::IO, 2).unwrap();
    for errno in [Errno::IO, Errno::BADMSG, Errno::NXIO] {
        let error = read_failing(errno, 3).unwrap_err();
        assert!(is_unreadable(&error));
        assert!(error.to_string().starts_with("file is damaged after byte 7: "), "{error}");
    }
}

#[test]
fn a_shortage_is_no_damage() {
    for errno in [Errno::MFILE, Errno::NFILE, Errno::NOMEM, Errno::NOSPC] {
        let error = read_failing(errno, 100).unwrap_err();
        assert!(is_shortage(&error) && !is_unreadable(&error), "{error}");
    }
}

#[test]
fn a_file_that_cannot_be_opened_is_damaged_only_if_the_disk_fails() {
    for errno in [Errno::IO, Errno::NOENT, Errno::ACCESS, Errno::MFILE] {
        let error = open::<()>(Path::new("file"), || Err(errno.into())).unwrap_err();
        assert_eq!(is_unreadable(&error), errno == Errno::IO, "{error}");
    }
}
