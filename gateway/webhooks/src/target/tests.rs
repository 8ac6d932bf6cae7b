//! URLs and addresses that a policy allows or refuses. Nothing here opens a socket.

use std::net::SocketAddr;

use super::{Policy, Unsafe};

fn policy(hosts: &[&str], allows_loopback: bool) -> Policy {
    let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
    Policy::parse(&hosts, allows_loopback).expect("valid hosts")
}

#[test]
fn only_listed_hosts_are_allowed() {
    let policy = policy(&["Hooks.example.com", "*.example.org", "9.9.9.9", "2600::1"], false);
    let allowed = |url: &str| match policy.check(url) {
        Ok(target) => Some((target.host, target.port)),
        Err(Unsafe::Host(_)) => None,
        Err(other) => panic!("{url}: {other}"),
    };
    let at = |host: &str, port| Some((host.to_owned(), port));
    assert_eq!(allowed("https://hooks.example.com/a?b=c"), at("hooks.example.com", 443));
    assert_eq!(allowed("HTTPS://HOOKS.EXAMPLE.COM:8443"), at("hooks.example.com", 8443));
    assert_eq!(allowed("https://a.b.example.org/"), at("a.b.example.org", 443));
    assert_eq!(allowed("https://9.9.9.9/"), at("9.9.9.9", 443));
    assert_eq!(allowed("https://[2600::1]:444/"), at("2600::1", 444));
    let others = [
        "https://example.com/",
        "https://other.hooks.example.com/",
        "https://hooks.example.com.example.net/",
        "https://example.org/",
        "https://badexample.org/",
        "https://localhost/",
        "https://127.0.0.1/",
        "https://2130706433/",
    ];
    assert_eq!(others.map(allowed), others.map(|_| None));
}

#[test]
fn malformed_urls_are_refused() {
    let policy = policy(&["*"], true);
    let long = format!("https://example.com/{}", "a".repeat(2048));
    let refused = [
        ("", Unsafe::Malformed),
        ("example.com", Unsafe::Malformed),
        ("/path", Unsafe::Malformed),
        ("https://", Unsafe::Malformed),
        ("https:///path", Unsafe::Malformed),
        ("https://example.com:0/", Unsafe::Malformed),
        ("https://example.com:/", Unsafe::Malformed),
        ("https://example.com:65536/", Unsafe::Malformed),
        ("https://example.com:a/", Unsafe::Malformed),
        ("https://exa mple.com/", Unsafe::Malformed),
        ("https://example.com/\r\nHost: other", Unsafe::Malformed),
        ("ftp://example.com/", Unsafe::Malformed),
        ("file:///etc/hosts", Unsafe::Malformed),
        (&*long, Unsafe::Malformed),
        ("https://user@example.com/", Unsafe::Credentials),
        ("https://user:password@example.com/", Unsafe::Credentials),
        ("https://example.com/#part", Unsafe::Fragment),
        ("http://example.com/", Unsafe::Plain),
        ("http://10.0.0.1/", Unsafe::Plain),
        ("http://localhost.example.com/", Unsafe::Plain),
    ];
    for (url, reason) in refused {
        assert_eq!(policy.check(url), Err(reason), "{url}");
    }
}

#[test]
fn loopback_needs_its_setting() {
    let urls = ["http://127.0.0.1:80/", "http://localhost:8080/", "http://[::1]/", "https://127.0.0.2/"];
    assert!(urls.iter().all(|url| policy(&[], true).check(url).is_ok()));
    assert!(urls.iter().all(|url| policy(&["*.example.com"], false).check(url).is_err()));
    assert!(policy(&[], false).allows_nothing());
    assert!(!policy(&[], true).allows_nothing());
}

#[test]
fn all_addresses_of_a_host_must_be_allowed() {
    let admits = |allows_loopback, url: &str, addresses: &[&str]| {
        let policy = policy(&["*"], allows_loopback);
        let target = policy.check(url).expect("an allowed URL");
        let addresses: Vec<SocketAddr> =
            addresses.iter().map(|at| SocketAddr::new(at.parse().expect("an address"), 443)).collect();
        policy.admit(&target, &addresses)
    };
    let (url, host) = ("https://example.com/", "example.com".to_owned());
    assert_eq!(admits(false, url, &["9.9.9.9", "2600::1"]), Ok(()));
    assert_eq!(admits(false, url, &["9.9.9.9", "10.0.0.1"]), Err(Unsafe::Address(host.clone())));
    assert_eq!(admits(false, url, &["127.0.0.1"]), Err(Unsafe::Address(host.clone())));
    assert_eq!(admits(true, url, &["127.0.0.1", "::ffff:127.0.0.1"]), Ok(()));
    assert_eq!(admits(true, url, &["192.168.0.1"]), Err(Unsafe::Address(host.clone())));
    assert!(matches!(admits(true, url, &[]), Err(Unsafe::Unknown { .. })));
    // Without TLS, only this machine can be the receiver.
    assert_eq!(admits(true, "http://localhost/", &["9.9.9.9"]), Err(Unsafe::Address("localhost".to_owned())));
}

#[test]
fn entries_that_are_no_hosts_are_named() {
    for entry in ["", "https://example.com", "example.com:443", "*example.com", "a.*.com", "a..com", "*."] {
        let refused = Policy::parse(&[entry.to_owned()], false).expect_err(entry);
        assert!(refused.starts_with(&format!("webhook_hosts: {entry} is not")), "{refused}");
    }
}

fn with_networks(hosts: &[&str], networks: &[&str]) -> Result<Policy, String> {
    let networks: Vec<String> = networks.iter().map(|network| (*network).to_owned()).collect();
    policy(hosts, false).with_networks(&networks)
}

#[test]
fn private_addresses_need_a_named_host_and_a_listed_network() {
    let networks = ["10.0.4.0/24", "192.168.0.7", "100.64.0.0/10", "fc00::/7"];
    let policy = with_networks(&["*", "*.internal"], &networks).expect("private networks");
    let admits = |url: &str, addresses: &[&str]| {
        let addresses: Vec<SocketAddr> =
            addresses.iter().map(|at| SocketAddr::new(at.parse().expect("an address"), 443)).collect();
        policy.admit(&policy.check(url)?, &addresses)
    };

    for url in ["https://jobs.internal/", "http://jobs.internal/"] {
        assert_eq!(admits(url, &["10.0.4.1", "::ffff:10.0.4.2", "192.168.0.7", "fd12::1"]), Ok(()));
        let unlisted = ["10.0.5.1", "192.168.0.8", "127.0.0.1", "169.254.0.1", "fe80::1", "64:ff9b::10.0.4.1"];
        let metadata = ["100.100.100.200", "::ffff:100.100.100.200", "fd00:ec2::254", "fd00:ec2::23", "fd20:ce::254"];
        for address in unlisted.into_iter().chain(metadata) {
            let refused = Err(Unsafe::Address("jobs.internal".to_owned()));
            assert_eq!(admits(url, &["10.0.4.1", address]), refused, "{address}");
        }
    }

    assert_eq!(admits("https://jobs.internal/", &["9.9.9.9"]), Ok(()));
    assert_eq!(admits("http://jobs.internal/", &["10.0.4.1", "9.9.9.9"]), Err(Unsafe::Plain));
    assert_eq!(admits("https://example.com/", &["10.0.4.1"]), Err(Unsafe::Address("example.com".to_owned())));
    assert_eq!(admits("http://example.com/", &["10.0.4.1"]), Err(Unsafe::Plain));
}

#[test]
fn only_private_networks_can_be_listed() {
    for entry in ["", "internal", "0.0.0.0/0", "::/0", "10.0.0.0/7", "169.254.0.0/16", "fe80::/10", "127.0.0.1"] {
        let refused = with_networks(&["jobs.internal"], &[entry]).expect_err(entry);
        assert!(refused.starts_with(&format!("webhook_networks: {entry} is n")), "{refused}");
    }
    for hosts in [&[][..], &["*"]] {
        assert!(with_networks(hosts, &["10.0.0.0/8"]).expect_err("no host is named").contains("needs the names"));
    }
}
