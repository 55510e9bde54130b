//! Checks the users, cluster files and backups in the archives `RELEASE-users-ENDING` of all releases.

use serde_json::{Value, json};

use super::archive::unpack_each;
use crate::support::waiting::until_ok;
use crate::world::World;

pub fn signed(user: &str, line: &str) -> String {
    format!("{line} --access-key {user} --secret-key {user}-secret")
}

fn file(archive: &World, name: &str) -> String {
    archive.path().join("files").join(name).display().to_string()
}

/// Asserts that the cluster has the settings, messages and users that the release had.
fn check(cluster: &World, archive: &World) {
    let admin = |line: &str| until_ok(|| cluster.tried(&signed("admin", line)));
    admin(&format!("apply --check -f {}", file(archive, "exported.yaml")));
    let messages = admin("consume Orders --count 2 -o jsonl");
    let messages = messages.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let found: Value = messages.map(|one| json!([one["body"], one["tag"], one["keys"]])).collect();
    assert_eq!(found, json!([["first", "A", ["key-0"]], ["second", "B", ["key-1"]]]));
    let offsets: Value = admin("offset show Billing Orders -o json").parse().unwrap();
    assert_eq!(offsets[0]["offset"], 1);
    for (user, topic, code) in
        [("shop", "Orders", 0), ("shop", "OrderAudit", 6), ("former", "Orders", 6)]
    {
        let line = signed(user, &format!("produce {topic} x"));
        let output = cluster.rmq(&line.split(' ').collect::<Vec<_>>());
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    }
}

#[test]
fn stored_users_keep_their_passwords_and_rights() {
    for archive in unpack_each("-users-") {
        archive.ok(&signed("admin", "up"));
        check(&archive, &archive);
    }
}

#[test]
fn a_cluster_file_and_backups_rebuild_the_cluster() {
    for archive in unpack_each("-users-stopped") {
        let cluster = World::with_users();
        let [settings, full, since] =
            ["cluster.yaml", "full.rmq", "since.rmq"].map(|name| file(&archive, name));
        cluster.ok(&format!("apply -f {settings}"));
        cluster.ok(&format!("backup restore {full} {since}"));
        check(&cluster, &archive);
    }
}
