//! Tests which slaves receive the log of a master. By default, every slave in a private network does. If
//! `slaveAllowList` is set, it must contain the slave's address. With access control, a slave that
//! is neither in this list nor in the global white list must sign with the account of an
//! administrator.

use std::path::Path;

use rmq_protocol::request::signature::Credentials;
use rmq_util::properties;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::broker::replication::{Master, Slave, caught_up, log_of, slave_of};
use crate::broker::support::{OPERATOR, TestBroker};

const ADMIN: (&str, &str) = ("the-admin", "12345678");

/// Returns settings with access control and writes the accounts to `home`.
fn access_control(home: &Path, white_list: &str) -> String {
    std::fs::create_dir_all(home.join("conf")).unwrap();
    let accounts = format!(
        "globalWhiteRemoteAddresses: [{white_list}]\naccounts:\n\
         - accessKey: any-user\n  secretKey: 12345678\n  defaultTopicPerm: PUB|SUB\n\
         - accessKey: {}\n  secretKey: {}\n  admin: true\n",
        ADMIN.0, ADMIN.1
    );
    std::fs::write(home.join("conf/plain_acl.yml"), accounts).unwrap();
    format!("aclEnable=true\nrocketmqHome={}\n", home.display())
}

/// Returns whether an Apache slave receives the log.
async fn is_admitted(master: &TestBroker) -> bool {
    let mut slave = Slave::connect(master, 0).await;
    slave.transfer().await.is_some()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_list_says_which_addresses_get_the_log() {
    let root = tempfile::tempdir().unwrap();
    let master = TestBroker::start(root.path(), "").await;
    master.store("T", 0, b"x", "");
    assert!(is_admitted(&master).await);
    for (list, admits) in [("10.0.0.1;10.0.1.*", false), ("10.0.0.1;127.0.0.*", true)] {
        let change = properties::parse(&format!("slaveAllowList={list}"));
        master.broker.live_config().update(&change, OPERATOR, |_| Ok(()), |_| ()).unwrap();
        assert_eq!(is_admitted(&master).await, admits, "{list}");
    }
    let wrong = properties::parse("slaveAllowList=10.0.0");
    assert!(master.broker.live_config().update(&wrong, OPERATOR, |_| Ok(()), |_| ()).is_err());
    master.broker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn with_access_control_only_listed_slaves_need_no_signature() {
    for (white_list, list, admits) in [
        ("", "", false),
        ("127.0.0.1", "", true),
        ("", "slaveAllowList=127.0.0.1\n", true),
        ("127.0.0.1", "slaveAllowList=10.0.0.1\n", false),
    ] {
        let root = tempfile::tempdir().unwrap();
        let home = tempfile::tempdir().unwrap();
        let properties = format!("{}{list}", access_control(home.path(), white_list));
        let master = TestBroker::start(root.path(), &properties).await;
        master.store("T", 0, b"x", "");
        assert_eq!(is_admitted(&master).await, admits, "`{white_list}` `{list}`");
        master.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_master_that_demands_certificates_gives_its_log_only_to_listed_slaves() {
    let authority = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/remoting/certificates/ca.pem");
    let tls =
        format!("tls.server.need.client.auth=require\ntls.server.trustCertPath={authority}\n");
    for (list, admits) in [("", false), ("slaveAllowList=127.0.0.1\n", true)] {
        let root = tempfile::tempdir().unwrap();
        let master = TestBroker::start(root.path(), &format!("{tls}{list}")).await;
        master.store("T", 0, b"x", "");
        assert_eq!(is_admitted(&master).await, admits, "{list}");
        master.broker.stop().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slave_signs_for_the_log() {
    let root = tempfile::tempdir().unwrap();
    let slave_root = tempfile::tempdir().unwrap();
    let home = tempfile::tempdir().unwrap();
    let common = access_control(home.path(), "");
    let master = TestBroker::start(root.path(), &common).await;
    master.store("T", 0, b"x", "");
    let properties = format!("{}{common}", slave_of(&master.replication_address()));
    let slave = TestBroker::start(slave_root.path(), &properties).await;
    caught_up(&master, &slave).await;
    master.store("T", 0, b"y", "");
    caught_up(&master, &slave).await;
    slave.broker.stop().await;
    master.broker.stop().await;
}

/// Connects as a slave that answers the master's number with `sign`. Returns whether it receives
/// the log.
async fn signs(master: &TestBroker, sign: impl FnOnce(i64) -> String) -> bool {
    let mut slave = Slave::connect(master, -1).await;
    slave.report(0).await;
    let number = slave.0.read_i64().await.unwrap();
    assert_eq!(slave.0.read_i32().await.unwrap(), -1);
    let text = sign(number);
    slave.report(-2).await;
    slave.0.write_u32(text.len() as u32).await.unwrap();
    slave.0.write_all(text.as_bytes()).await.unwrap();
    slave.report(0).await;
    slave.transfer().await.is_some()
}

fn signature((name, secret): (&str, &str), number: i64) -> String {
    let bytes = [&[0xff][..], &number.to_be_bytes()].concat();
    let signature = Credentials::new(name, secret).sign(std::iter::empty(), &bytes);
    format!("{name}\n{signature}")
}

#[tokio::test(flavor = "multi_thread")]
async fn only_an_administrators_own_signature_counts() {
    let root = tempfile::tempdir().unwrap();
    let home = tempfile::tempdir().unwrap();
    let master = TestBroker::start(root.path(), &access_control(home.path(), "")).await;
    master.store("T", 0, b"x", "");
    let mut earlier = String::new();
    assert!(
        signs(&master, |number| {
            earlier = signature(ADMIN, number);
            earlier.clone()
        })
        .await
    );
    assert!(!signs(&master, |_| earlier).await, "a signature counts twice");
    assert!(!signs(&master, |number| signature(("the-admin", "87654321"), number)).await);
    assert!(!signs(&master, |number| signature(("any-user", "12345678"), number)).await);
    assert!(!signs(&master, |number| signature(("nobody-here", "12345678"), number)).await);
    assert!(!signs(&master, |_| "x".repeat(2000)).await);
    assert_eq!(master.broker.acknowledged().connected(), 0);
    master.broker.stop().await;
}

/// A slave that can sign first reports -1, which an Apache master ignores.
#[tokio::test(flavor = "multi_thread")]
async fn a_slave_that_can_sign_follows_an_apache_master() {
    let root = tempfile::tempdir().unwrap();
    let home = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let properties = format!("{}{}", slave_of(&address), access_control(home.path(), ""));
    let slave = TestBroker::start(root.path(), &properties).await;
    let mut master = Master::accept(&listener).await;
    assert_eq!([master.report().await, master.report().await], [-1, 0]);
    let (log, _) = log_of(include_bytes!("../wire/replication/ha-master-to-slave.bin"));
    master.send(0, &log[..5000]).await;
    assert!(master.report().await > 0);
    slave.broker.stop().await;
}
