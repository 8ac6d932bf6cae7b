//! Authorities and the certificates that they sign.

use std::path::PathBuf;

use super::*;

/// An authority that was written to files.
fn stored(days: Option<u16>) -> (tempfile::TempDir, [PathBuf; 2]) {
    let folder = tempfile::tempdir().expect("a folder");
    let paths = ["ca.pem", "ca.key"].map(|name| folder.path().join(name));
    let authority = Authority::new(days).expect("an authority");
    let files = [NewFile::public(&paths[0], authority.certificate()), NewFile::secret(&paths[1], authority.key())];
    create(folder.path(), &files).expect("new files");
    (folder, paths)
}

#[test]
fn an_authority_signs_only_while_it_is_valid() {
    let (_folder, [certificate, key]) = stored(None);
    let authority = Authority::read(&certificate, &key).expect("an authority");
    let names = Names::new(vec!["a.example".to_owned(), "::1".to_owned()]);
    let sign = |days: Option<i64>| authority.sign(Purpose::Server, &names, days.map(Duration::days));
    let year = sign(None).expect("a certificate");
    let sign_error = sign(Some(4000)).map(|signed| signed.until).expect_err("longer than the authority");
    assert!(sign_error.contains("choose fewer --days"), "{sign_error}");
    assert!(is_valid_for(&year.certificate, &names, Duration::days(364)));
    assert!(!is_valid_for(&year.certificate, &names, Duration::days(366)), "it expires before");
    for other in ["b.example", "127.0.0.1"] {
        assert!(!is_valid_for(&year.certificate, &Names::new(vec![other.to_owned()]), Duration::ZERO), "{other}");
    }
    let (_folder, [certificate, key]) = stored(Some(4000));
    assert!(Authority::read(&certificate, &key).is_ok_and(|authority| {
        authority.sign(Purpose::Client, &Names::subject("a"), Some(Duration::days(4000))).is_ok()
    }));
}

#[test]
fn files_that_do_not_belong_together_are_refused() {
    let ((_one, [certificate, key]), (_other, [_, foreign])) = (stored(None), stored(None));
    let error = |certificate: &Path, key: &Path| Authority::read(certificate, key).map(drop).expect_err("no authority");
    assert!(error(&certificate, &foreign).contains("does not belong to the certificate"));
    assert!(error(&key, &key).contains("has no certificate in PEM format"));
    assert!(error(&certificate, &certificate).contains("cannot be used"));
    let signed = Authority::read(&certificate, &key).expect("an authority");
    let signed = signed.sign(Purpose::Server, &Names::new(vec!["a.example".to_owned()]), None).expect("a certificate");
    std::fs::write(&certificate, signed.certificate).expect("a file");
    assert!(error(&certificate, &key).contains("is not the certificate of an authority"));
}

#[test]
fn names_are_hosts_of_urls() {
    for name in ["localhost", "streams.example.com", "*.example.com", "10.0.0.5", "2001:db8::5"] {
        assert_eq!(server_name(name).as_deref(), Ok(name));
    }
    for name in ["", "*", "*.10.0.0.5", "http://a", "a:443", "[::1]", "bücher.example", "a b"] {
        assert!(server_name(name).is_err(), "{name}");
    }
    assert!(client_name("laptop-7").is_ok() && client_name("../laptop").is_err() && client_name("").is_err());
}
