//! Tests account files as users write them: no rule may be lost, and a change keeps the other lines.

use std::fs;

use rmq_broker::acl::Acl;
use rmq_protocol::bodies::acl::PlainAccessConfig;

const ACCOUNT: &str = "accounts:\n  - accessKey: account1\n    secretKey: secret-1\n";

fn open(content: impl AsRef<[u8]>) -> (tempfile::TempDir, Result<Acl, String>) {
    let home = tempfile::tempdir().unwrap();
    fs::create_dir(home.path().join("conf")).unwrap();
    fs::write(home.path().join("conf/plain_acl.yml"), content).unwrap();
    let acl = Acl::open(home.path()).map_err(|error| error.to_string());
    (home, acl)
}

fn first_account(content: impl AsRef<[u8]>) -> PlainAccessConfig {
    open(content).1.unwrap().config().plain_access_configs.unwrap().remove(0)
}

#[test]
fn files_that_apache_reads_are_read_alike() {
    for admin in ["yes", "On", "'true'", "1", "false\n    admin: true"] {
        assert!(first_account(format!("\u{feff}{ACCOUNT}    admin: {admin}")).admin, "{admin}");
    }
    assert!(!first_account(format!("{ACCOUNT}    admin: no")).admin);
    let long = "123456789012345678901234567890123456789012";
    let text = format!("\u{feff}{}", ACCOUNT.replace("secret-1", long).replace('\n', "\r\n"));
    let utf16: Vec<u8> = text.encode_utf16().flat_map(u16::to_be_bytes).collect();
    assert_eq!(first_account(utf16).secret_key.as_deref(), Some(long));
    let merged = format!("base: &b\n  topicPerms: [Orders=DENY]\n{ACCOUNT}    <<: *b");
    assert_eq!(first_account(merged).topic_perms.unwrap(), ["Orders=DENY"]);
}

#[test]
fn a_deny_that_is_not_understood_is_refused_with_its_line() {
    for (rule, line) in [
        ("    topicPerms: Orders=DENY", 4),
        ("    topicPerms:\n      - Orders: DENY", 5),
        ("    topicPerms:\n      -Orders=DENY", 5),
        ("    topicPerms:\n      - Orders＝DENY", 5),
        ("    topicPerms:\n      - Orders,Payments=DENY", 5),
        ("    groupPerms:\n      - billing*=DENY", 5),
        ("    topicPerm:\n      - Orders=DENY", 4),
        ("topicPerms:\n  - Orders=DENY", 4),
        ("    topicPerms:\n    Orders: DENY", 5),
        ("    topicPerms: [Orders=DENY]\n    topicPerms: [Other=PUB]", 4),
        ("  - Orders=DENY", 4),
    ] {
        let refusal = open(format!("{ACCOUNT}{rule}\n")).1.err().expect(rule);
        assert!(refusal.contains(&format!("plain_acl.yml: line {line}: ")), "{rule}: {refusal}");
    }
}

#[test]
fn a_change_keeps_the_other_lines() {
    let rest = format!("{ACCOUNT}    admin: yes # own\n    owner: 007\n").replace('\n', "\r\n");
    let before = [b"# \xd5\xcb\xba\xc5\r\n", rest.as_bytes()].concat();
    let (home, acl) = open(&before);
    let acl = acl.unwrap();
    let mut account = first_account(&before);
    account.default_topic_perm = Some("PUB".to_owned());
    acl.put_account(&account).unwrap();
    let after = fs::read(home.path().join("conf/plain_acl.yml")).unwrap();
    let added = after.strip_prefix(&before[..]).expect("the old lines");
    assert!(added.starts_with(b"    defaultTopicPerm: PUB\r\ndataVersion:\r\n- counter: 1\r\n"));
    assert_eq!(first_account(after), account);
}
