//! Tests commands and a local cluster that use TLS.

use std::os::unix::fs::PermissionsExt;

use crate::common::clusters::CLUSTER_FOLDER;
use crate::world::{World, assert_ends};

/// Returns the output of a command and its exit code.
fn text_and_code(world: &World, arguments: &[&str]) -> (String, Option<i32>) {
    let output = world.rmq(arguments);
    let text = [output.stdout, output.stderr].concat();
    (String::from_utf8_lossy(&text).into_owned(), output.status.code())
}

#[test]
fn a_cluster_that_takes_tls_only() {
    let world = World::without_cluster();
    let (text, code) = text_and_code(&world, &["up", "--set", "tls.server.mode=enforcing"]);
    assert_eq!(code, Some(0), "{text}");

    let (text, code) = text_and_code(&world, &["cluster", "list"]);
    assert_eq!(code, Some(5), "{text}");
    assert!(text.contains("--tls") && text.contains("`--context default`"), "{text}");
    let (text, code) = text_and_code(&world, &["--tls", "cluster", "list"]);
    assert_eq!(code, Some(5), "{text}");
    assert!(text.contains("UnknownIssuer") && text.contains("--ca FILE"), "{text}");

    // The context that `rmq up` created has the TLS options.
    for call in [["--insecure", "--quiet"], ["--context", "default"]] {
        let with = |rest: &[&'static str]| [call.as_slice(), rest].concat();
        let (text, code) = text_and_code(&world, &with(&["cluster", "list", "-o", "name"]));
        assert_eq!(code, Some(0), "{text}");
        let (text, code) = text_and_code(&world, &with(&["produce", "T", "hello over tls"]));
        assert_eq!(code, Some(0), "{text}");
    }
    // Java's default, which verifies nothing, does not override the authority of a context.
    let other = World::without_cluster();
    other.ok("up --secure");
    let authority = other.path().join(CLUSTER_FOLDER).join("conf/tls/ca.pem");
    let namesrv = world.namesrv();
    world.ok(&format!("context add strict -n {namesrv} --ca {}", authority.display()));
    let mut mqadmin = world.command(&["--context", "strict", "mqadmin", "clusterList"]);
    let refused = mqadmin.env("JAVA_OPT", "-Dtls.enable=true").output().unwrap();
    assert_ends(&refused, 5, "certificate");

    let read = ["--insecure", "consume", "T", "--from", "first", "--exit-at-end"];
    let (text, code) = text_and_code(&world, &read);
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(text.matches("hello over tls").count(), 2, "{text}");
    let (text, code) = text_and_code(&world, &["down"]);
    assert_eq!(code, Some(0), "{text}");
}

#[test]
fn what_cannot_be_used_is_said() {
    let world = World::without_cluster();
    let (text, code) = text_and_code(&world, &["--ca", "nowhere.pem", "cluster", "list"]);
    assert_eq!(code, Some(3), "{text}");
    assert!(text.contains("nowhere.pem (--ca)"), "{text}");
    let (text, code) = text_and_code(&world, &["--insecure", "--cert", "c.pem", "cluster", "list"]);
    assert_eq!(code, Some(2), "{text}");
    assert!(text.contains("--cert needs a private key"), "{text}");
    let wrong = ["namesrv", "--port", "0", "--set", "tls.server.mode=on"];
    let (text, code) = text_and_code(&world, &wrong);
    assert_eq!(code, Some(2), "{text}");
    assert!(text.contains("disabled, permissive or enforcing"), "{text}");
    let missing = ["namesrv", "--port", "0", "--set", "tls.test.mode.enable=false"];
    let (text, code) = text_and_code(&world, &missing);
    assert_eq!(code, Some(1), "{text}");
    assert!(text.contains("tls.server.keyPath"), "{text}");
}

/// The settings of a cluster are written to several files, and some of them are passwords.
#[test]
fn a_password_is_in_no_file_that_others_can_read() {
    const PASSWORD: &str = "a-password-of-a-key";
    let world = World::without_cluster();
    let setting = format!("tls.server.keyPassword={PASSWORD}");
    let up = ["up", "--set", &setting];
    assert_eq!(world.rmq(&up).status.code(), Some(0));
    let other = ["up", "--set", &setting.replace(PASSWORD, "another-password")];
    let refused = String::from_utf8_lossy(&world.rmq(&other).stderr).into_owned();
    assert!(refused.contains("keyPassword") && !refused.contains("another-pass"), "{refused}");
    assert_eq!(world.rmq(&["down"]).status.code(), Some(0));
    // The changed files have backups now.
    assert_eq!(world.rmq(&other).status.code(), Some(0));
    let mut holders = 0;
    let mut directories = vec![world.path().to_owned()];
    while let Some(directory) = directories.pop() {
        for entry in std::fs::read_dir(directory).expect("a directory") {
            let entry = entry.expect("an entry");
            let kind = entry.metadata().expect("an entry");
            if kind.is_dir() {
                directories.push(entry.path());
                continue;
            }
            // Larger files belong to the store and contain only messages.
            let is_small = kind.len() < 1 << 20;
            if is_small
                && std::fs::read_to_string(entry.path()).is_ok_and(|t| t.contains("-password"))
            {
                holders += 1;
                assert_eq!(kind.permissions().mode() & 0o077, 0, "{}", entry.path().display());
            }
        }
    }
    assert!(holders >= 3, "{holders}");
}

#[test]
fn each_setting_that_test_mode_overrides_is_reported() {
    let world = World::without_cluster();
    let file = world.path().join("broker.conf");
    let report = |line: &str| {
        std::fs::write(&file, format!("brokerName=a\ntls.test.mode.enable=true\n{line}\n"))
            .unwrap();
        text_and_code(&world, &["doctor", "config", file.to_str().unwrap(), "-o", "json"]).0
    };
    for (key, value) in [
        ("tls.server.need.client.auth", "require"),
        ("tls.server.authClient", "true"),
        ("tls.server.certPath", "server.pem"),
        ("tls.client.authServer", "true"),
        ("tls.client.trustCertPath", "ca.pem"),
    ] {
        let text = report(&format!("{key}={value}"));
        assert!(text.contains(&format!("TLS test mode ignores {key}.")), "{text}");
    }
    let text = report("tls.server.need.client.auth=none\ntls.client.authServer=false");
    assert!(!text.contains("test mode"), "{text}");
}

#[test]
#[cfg(unix)]
fn only_the_owner_of_a_secure_cluster_changes_its_name_server_or_reads_its_messages() {
    use std::os::unix::fs::PermissionsExt;

    let world = World::without_cluster();
    world.ok("up --secure");
    world.ok("produce Payroll salary --context default");
    world.ok("kv put notes a b --context default");
    let other_user = ["kv", "put", "notes", "a", "c", "--insecure", "-n", &world.namesrv()];
    let output =
        world.command(&other_user).env("RMQ_CONFIG_DIR", world.path().join("other")).output();
    let output = output.unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.code() == Some(6) && text.contains("client certificate"), "{text}");

    let mut of_log = 0;
    let mut paths = vec![world.path().to_owned()];
    while let Some(path) = paths.pop() {
        if path.iter().any(|part| part == "commitlog") {
            assert_eq!(path.metadata().unwrap().permissions().mode() & 0o007, 0, "{path:?}");
            of_log += 1;
        }
        paths.extend(
            std::fs::read_dir(&path).into_iter().flatten().map(|entry| entry.unwrap().path()),
        );
    }
    assert!(of_log >= 2);
}
