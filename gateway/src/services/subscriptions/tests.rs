//! What a refusal says about the permissions for links.

use super::*;

#[test]
fn a_refusal_of_links_names_what_the_token_cannot_read() {
    let refusal = |pattern: &str, readable: &[&str]| {
        let body = format!(r#"{{"type":"pull-wake","wake_stream":"w","pattern":"{pattern}"}}"#);
        let linked = Config::parse(body.as_bytes()).expect("valid settings").linked();
        let may_read = |linked: &Linked| match linked.exact_parts().all(|part| readable.contains(&&*part.text)) {
            true => ReadAccess::Granted,
            false => ReadAccess::Denied,
        };

        check_linkable(&may_read, &linked, ReadAccess::Granted).err()
    };
    let needs = |what: &str| Some(SubscriptionError::Unlinkable(what.to_owned()));

    assert_eq!(refusal("user/7/**", &["user/7/"]), needs("the stream user/7"));
    assert_eq!(refusal("user/7/**", &["user/7"]), needs("the prefix user/7/"));
    assert_eq!(refusal("**", &["user/7/"]), needs("the whole bucket"));
    assert_eq!(refusal("user/7/*", &["user/7/"]), None);
}
