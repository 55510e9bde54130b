//! Tests which servers a client trusts, and which clients a server accepts.

use rmq_remoting::connection::CallError;
use rmq_remoting::server::Server;
use rmq_remoting::tls::{ClientTls, ServerTrust, TlsSettings};

use super::{
    believing, calling, echo, serve, settings, showing, trusting, trusting_file, with_own,
};

fn refused(result: Result<(), CallError>, why: &str) {
    match result {
        Err(CallError::Handshake { problem, .. }) if problem.contains(why) => {}
        other => panic!("`{why}` was expected, and it was {other:?}"),
    }
}

#[tokio::test]
async fn a_client_believes_what_its_authority_signed_for_the_server() {
    let server = serve(showing("server", &[])).await;
    echo(&trusting_file("ca.pem"), &server, "signed").await.unwrap();
    refused(echo(&trusting_file("stranger.pem"), &server, "").await, "UnknownIssuer");
    refused(echo(&trusting(ServerTrust::System), &server, "").await, "UnknownIssuer");

    let elsewhere = serve(showing("elsewhere", &[])).await;
    refused(echo(&trusting_file("ca.pem"), &elsewhere, "").await, "not valid for name");
    echo(&believing(), &elsewhere, "unchecked").await.unwrap();
}

#[tokio::test]
async fn a_certificate_without_names_counts_for_its_authority_s_clients() {
    let server = serve(showing("nameless", &[])).await;
    echo(&trusting_file("ca.pem"), &server, "signed").await.unwrap();
    refused(echo(&trusting_file("stranger.pem"), &server, "").await, "UnknownIssuer");
}

#[tokio::test]
async fn a_server_s_own_certificate_can_be_given_for_an_authority_s() {
    let server = serve(showing("self", &[])).await;
    echo(&trusting_file("self.pem"), &server, "pinned").await.unwrap();
    refused(echo(&trusting_file("ca.pem"), &server, "").await, "invalid peer certificate");
    let test_mode = serve(TlsSettings::default()).await;
    refused(echo(&trusting_file("self.pem"), &test_mode, "").await, "UnknownIssuer");
}

#[tokio::test]
async fn apache_s_keys_say_whom_a_broker_believes() {
    let elsewhere = serve(showing("elsewhere", &[])).await;
    let client = |lines: &[_]| calling(ClientTls::open(&settings(lines)));
    echo(&client(&[]), &elsewhere, "test mode").await.unwrap();
    let test_off = ("tls.test.mode.enable", "false");
    echo(&client(&[test_off]), &elsewhere, "unchecked").await.unwrap();
    let checks = ("tls.client.authServer", "true");
    let trust = |name| ("tls.client.trustCertPath", name);
    // Apache's clients check the certificate authority, not the name.
    echo(&client(&[test_off, checks, trust("@ca.pem")]), &elsewhere, "").await.unwrap();
    let stranger = client(&[test_off, checks, trust("@stranger.pem")]);
    refused(echo(&stranger, &elsewhere, "").await, "UnknownIssuer");
}

/// Starts a server that requests client certificates.
async fn asking(auth: &str, checks: &str) -> Server {
    let lines = [
        ("tls.server.need.client.auth", auth),
        ("tls.server.authClient", checks),
        ("tls.server.trustCertPath", "@ca.pem"),
    ];
    serve(showing("server", &lines)).await
}

#[tokio::test]
async fn a_server_lets_in_whom_it_is_told_to() {
    // `need.client.auth`, `authClient`; then whether a client is accepted without a certificate,
    // with a trusted one, and with an untrusted one.
    for (auth, checks, nameless, client, intruder) in [
        ("none", "true", true, true, true),
        ("optional", "false", true, true, true),
        ("optional", "true", true, true, false),
        ("require", "false", false, true, true),
        ("REQUIRE", "true", false, true, false),
    ] {
        let server = asking(auth, checks).await;
        let got_in = |result: Result<(), CallError>| result.is_ok();
        assert_eq!(got_in(echo(&believing(), &server, "").await), nameless, "{auth} {checks}");
        assert_eq!(got_in(echo(&with_own("client"), &server, "").await), client, "{auth} {checks}");
        let intruded = got_in(echo(&with_own("intruder"), &server, "").await);
        assert_eq!(intruded, intruder, "{auth} {checks}");
        // A certificate in an old format that cannot be read is accepted only where certificates
        // are not checked.
        let old = got_in(echo(&with_own("plain-v1"), &server, "").await);
        assert_eq!(old, intruder, "{auth} {checks}");
    }
}

#[tokio::test]
async fn a_file_that_is_named_takes_effect_without_further_settings() {
    let own = [("tls.server.keyPath", "@server.key"), ("tls.server.certPath", "@server.pem")];
    let authority = ("tls.server.trustCertPath", "@ca.pem");
    let require = ("tls.server.need.client.auth", "require");
    echo(&trusting_file("ca.pem"), &serve(settings(&own)).await, "its own").await.unwrap();

    // Whether these get in: a plain client, and with TLS one without a certificate, with a trusted one, and
    // with an untrusted one.
    for (lines, expected) in [
        (&[authority, require, own[0], own[1]][..], [false, false, true, false]),
        (&[authority, require], [false, false, true, false]),
        (&[authority, ("tls.server.authClient", "true")], [true, false, true, false]),
        (&[authority], [true, true, true, false]),
        (&[authority, require, ("tls.test.mode.enable", "true")], [true; 4]),
    ] {
        let server = serve(settings(lines)).await;
        let mut got_in = Vec::new();
        for client in [super::plain(), believing(), with_own("client"), with_own("intruder")] {
            got_in.push(echo(&client, &server, "").await.is_ok());
        }
        assert_eq!(got_in, expected, "{lines:?}");
    }
    assert!(rmq_remoting::tls::ServerTls::open(settings(&[require])).is_err());

    let unknown = serve(TlsSettings::default()).await;
    let verifying = calling(ClientTls::open(&settings(&[("tls.client.trustCertPath", "@ca.pem")])));
    refused(echo(&verifying, &unknown, "").await, "UnknownIssuer");
}
