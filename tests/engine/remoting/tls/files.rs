//! Tests which key and certificate files are accepted, which errors are reported for unusable
//! files, and how changed files take effect.

use std::fs;
use std::path::Path;

use rmq_remoting::tls::{ClientTls, ServerTls, TlsSettings};
use rmq_util::config_keys::SetError;

use super::{calling, echo, file, serve, settings, showing, trusting_file};
use crate::support::waiting::Wait;

fn problem(settings: TlsSettings) -> String {
    match ServerTls::open(settings) {
        Err(error) => error.to_string(),
        Ok(_) => panic!("it can be used"),
    }
}

#[tokio::test]
async fn encrypted_keys_are_opened_with_their_password() {
    for name in ["server-aes.key", "server-des3.key"] {
        let key = format!("@{name}");
        let with = |password| {
            showing("server", &[("tls.server.keyPath", &key), ("tls.server.keyPassword", password)])
        };
        let server = serve(with("123456")).await;
        echo(&trusting_file("ca.pem"), &server, name).await.unwrap();
        let wrong = problem(with("654321"));
        assert!(wrong.contains(name) && wrong.contains("decrypt"), "{wrong}");
        assert!(!wrong.contains("654321"), "a password in an error: {wrong}");
        let without = problem(showing("server", &[("tls.server.keyPath", &key)]));
        assert!(without.contains(name) && without.contains("password"), "{without}");
    }
    let lines = [("tls.server.keyPath", "@server-v1.key"), ("tls.server.keyPassword", "123456")];
    let old = problem(showing("server", &lines));
    assert!(old.contains("server-v1.key") && old.contains("-v2 aes-256-cbc"), "{old}");
}

#[test]
fn what_cannot_be_used_is_named() {
    let off = ("tls.test.mode.enable", "false");
    let missing = problem(settings(&[off]));
    assert!(missing.contains("tls.server.keyPath"), "{missing}");
    let missing = problem(settings(&[off, ("tls.server.keyPath", "@server.key")]));
    assert!(missing.contains("tls.server.certPath"), "{missing}");
    let absent = problem(showing("server", &[("tls.server.certPath", "/nowhere/cert.pem")]));
    assert!(absent.contains("/nowhere/cert.pem (tls.server.certPath)"), "{absent}");
    let swapped = problem(showing("server", &[("tls.server.certPath", "@server.key")]));
    assert!(swapped.contains("server.key") && swapped.contains("CERTIFICATE"), "{swapped}");
    let no_pair = problem(showing("server", &[("tls.server.keyPath", "@other.key")]));
    assert!(no_pair.contains("other.key") && no_pair.contains("server.pem"), "{no_pair}");
    let checks = [("tls.server.need.client.auth", "require"), ("tls.server.authClient", "true")];
    let untrusting = problem(showing("server", &checks));
    assert!(untrusting.contains("tls.server.trustCertPath"), "{untrusting}");
    // With TLS disabled, the server does not read the files.
    assert!(ServerTls::open(showing("nothing", &[("tls.server.mode", "disabled")])).is_ok());
}

#[test]
fn values_are_checked_and_passwords_never_shown() {
    let mut some = TlsSettings::default();
    for (key, value) in [
        ("tls.server.mode", "enforced"),
        ("tls.enable", "yes"),
        ("tls.server.need.client.auth", "required"),
    ] {
        let error = some.set(key, value).unwrap_err();
        assert!(matches!(error, SetError::Invalid { key, .. } if key.strict), "{key}");
    }
    assert_eq!(some.set("tls.server.keypath", "x"), Err(SetError::Unknown));
    assert_eq!(some.set("tls.server.keyPassword", "open sesame"), Ok(()));
    assert!(!format!("{some:?} {:?}", some.server_files()).contains("sesame"));
}

/// Writes `text` to a file, and returns the settings `lines` with this file as `tls.config.file`.
fn beside(folder: &Path, text: &str, lines: &[(&str, &str)]) -> Result<TlsSettings, String> {
    let path = folder.join("tls.properties");
    fs::write(&path, text).unwrap();
    let mut given = settings(lines);
    given.set("tls.config.file", &path.display().to_string()).unwrap();
    given.with_file().map_err(|error| error.to_string())
}

#[test]
fn the_file_of_tls_keys_counts_beneath_the_others() {
    let folder = tempfile::tempdir().unwrap();
    // The example in Apache's docs/cn/Configuration_TLS.md.
    let text = "# The flag\ntls.test.mode.enable=false                     \n\
                tls.server.need.client.auth=require   \ntls.server.keyPath=/opt/certFiles/server.key\n\
                tls.client.authServer=false\n";
    let both = beside(folder.path(), text, &[("tls.server.need.client.auth", "none")]).unwrap();
    assert_eq!(
        both,
        settings(&[
            ("tls.config.file", &folder.path().join("tls.properties").display().to_string()),
            ("tls.test.mode.enable", "false"),
            ("tls.server.need.client.auth", "none"),
            ("tls.server.keyPath", "/opt/certFiles/server.key"),
            ("tls.client.authServer", "false"),
        ])
        .with_file()
        .unwrap()
    );
    assert!(!both.is_test_mode());
    let wrong = beside(folder.path(), "a=b\ntls.server.mode=on\n", &[]).unwrap_err();
    assert!(wrong.contains("tls.properties line 2: tls.server.mode must be"), "{wrong}");
    let absent = settings(&[("tls.config.file", "/nowhere/tls.properties")]).with_file();
    assert!(absent.unwrap_err().to_string().contains("/nowhere/tls.properties"));
    assert!(settings(&[("tls.server.mode", "enforcing")]).is_client());
    assert!(!TlsSettings::default().is_client());
}

fn put(folder: &Path, name: &str) {
    fs::copy(file(&format!("{name}.key")), folder.join("key")).unwrap();
    fs::copy(file(&format!("{name}.pem")), folder.join("pem")).unwrap();
}

#[tokio::test]
async fn changed_files_count_without_a_restart() {
    let folder = tempfile::tempdir().unwrap();
    put(folder.path(), "server");
    let path = |name: &str| folder.path().join(name).display().to_string();
    let key = path("key");
    let pem = path("pem");
    let lines = [
        ("tls.test.mode.enable", "false"),
        ("tls.server.keyPath", key.as_str()),
        ("tls.server.certPath", pem.as_str()),
    ];
    let server = serve(settings(&lines)).await;
    let old = trusting_file("ca.pem");
    echo(&old, &server, "the first").await.unwrap();

    put(folder.path(), "other");
    let mut wait = Wait::begin();
    while let Err(error) = echo(&trusting_file("stranger.pem"), &server, "the second").await {
        wait.sleep(format!("the new certificate is not shown: {error:?}")).await;
    }
    echo(&old, &server, "an old connection goes on").await.unwrap();

    fs::write(folder.path().join("pem"), "no certificate").unwrap();
    let looked = std::time::Instant::now() + std::time::Duration::from_millis(1200);
    while std::time::Instant::now() < looked {
        echo(&trusting_file("stranger.pem"), &server, "what was stays").await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
}

#[test]
fn the_file_of_settings_never_loses_a_demand_for_tls() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let read = |text: &str| {
        std::fs::write(file.path(), text).unwrap();
        settings(&[("tls.config.file", file.path().to_str().unwrap())]).with_file()
    };
    assert_eq!(
        read("\u{feff}tls.server.mode=enforcing\r").unwrap().mode().to_string(),
        "enforcing"
    );
    for line in [
        "tls.server.mode=enforcing # 强制",
        "tls.server.mode＝enforcing",
        "tls.sever.mode=enforcing",
    ] {
        let refusal = read(&format!("#\n{line}")).unwrap_err().to_string();
        assert!(refusal.contains("line 2: "), "{refusal}");
    }
}

#[tokio::test]
async fn a_client_takes_its_renewed_certificate_and_authority() {
    let folder = tempfile::tempdir().unwrap();
    let [key, pem, trust] =
        ["key", "pem", "trust"].map(|name| folder.path().join(name).display().to_string());
    put(folder.path(), "other");
    fs::copy(file("stranger.pem"), &trust).unwrap();
    let client = calling(ClientTls::open(&settings(&[
        ("tls.test.mode.enable", "false"),
        ("tls.client.authServer", "true"),
        ("tls.client.keyPath", &key),
        ("tls.client.certPath", &pem),
        ("tls.client.trustCertPath", &trust),
    ])));
    let server = serve(showing(
        "server",
        &[
            ("tls.server.need.client.auth", "require"),
            ("tls.server.authClient", "true"),
            ("tls.server.trustCertPath", "@ca.pem"),
        ],
    ))
    .await;
    echo(&client, &server, "refused").await.unwrap_err();

    put(folder.path(), "client");
    fs::copy(file("ca.pem"), &trust).unwrap();
    let mut wait = Wait::begin();
    while let Err(error) = echo(&client, &server, "accepted").await {
        wait.sleep(format!("the new files are not used: {error:?}")).await;
    }
}
