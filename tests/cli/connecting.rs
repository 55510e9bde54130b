//! Checks how commands connect: through a SOCKS proxy, past a silent name server, and to ports that
//! speak another protocol.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::Output;

use rmq::engine::client::dial::Dialer;
use rmq::engine::client::tls::ClientTls;
use rmq::engine::protocol::request::signature::Credentials;
use rmq::{ClientConfig, Message, NamesrvAddrs, Producer, ProducerConfig, SendStatus};

use crate::support::ports::{free_port, free_ports};
use crate::support::socks::SocksProxy;
use crate::support::waiting::{PATIENCE, until_ok};
use crate::world::{World, assert_ends};

/// The name server of `world` under a name that only the proxy can resolve.
fn inner_name_server(world: &World) -> String {
    world.namesrv().replace("127.0.0.1", "namesrv.invalid")
}

fn add_context(world: &World, name: &str, proxy: &str) {
    world.ok(&format!("context add {name} -n {} --socks {proxy}", inner_name_server(world)));
}

#[test]
fn the_proxy_of_a_context_carries_all_connections() {
    let world = World::with_cluster();
    let proxy = SocksProxy::start(Some("ann:p@ss"));
    add_context(&world, "inner", &format!("ann:p@ss@{}", proxy.address));

    for line in [
        "produce Orders first --key k",
        "produce Orders second --transaction commit",
        "cluster list",
        "consume Orders --exit-at-end",
        "consume Orders --group billing --from first --count 1",
        "message by-key Orders k",
        "offset reset billing Orders --to first --yes",
        "backup create all.rmq",
        "bench produce Load --count 1",
    ] {
        world.ok(&format!("{line} --context inner"));
        let expected = [inner_name_server(&world), world.broker()];
        assert_eq!(proxy.take_targets(), expected.into(), "{line}");
    }
    let shown = world.ok("context show inner -o json");
    assert!(shown.contains(&proxy.address.to_string()) && !shown.contains("p@ss"), "{shown}");
}

/// The settings are those of `examples/connecting.rs`.
#[tokio::test]
async fn a_program_connects_with_an_account_and_tls_through_a_proxy() {
    let world = World::without_cluster();
    world.ok("up --secure");
    let proxy = SocksProxy::start(Some("ann:secret"));
    let environment = BTreeMap::from_iter(world.environment());
    let file = Path::new(&environment["RMQ_CONFIG_DIR"]).join("contexts.toml");
    let contexts: toml::Value = toml::from_str(&std::fs::read_to_string(file).unwrap()).unwrap();
    let setting = |key: &str| contexts["contexts"]["default"][key].as_str().unwrap();
    let send = async |client| {
        let config =
            ProducerConfig { send_timeout: PATIENCE, ..ProducerConfig::new(client, "shop") };
        Producer::start(config).send(&Message::new("Orders", "order 4711")).await
    };
    world.ok("topic create Orders --context default");

    let mut client = ClientConfig::new(NamesrvAddrs::parse(&world.namesrv()).unwrap());
    client.tls = Some(ClientTls::trusting(setting("ca")).unwrap());
    client.dialer = Dialer::through(format!("ann:secret@{}", proxy.address).parse().unwrap());
    assert!(send(client.clone()).await.unwrap_err().is_refused());

    client.credentials = Some(Credentials::new(setting("access_key"), setting("secret_key")));
    assert_eq!(send(client).await.unwrap().status, SendStatus::SendOk);
    assert_eq!(proxy.take_targets(), [world.namesrv(), world.broker()].into());
}

#[test]
fn a_failure_of_the_proxy_is_named() {
    let world = World::without_cluster();
    let proxy = SocksProxy::start(Some("ann:secret"));
    let [unused] = free_ports();
    for (socks, cause) in [
        (format!("127.0.0.1:{unused}"), "start the SOCKS proxy"),
        (proxy.address.to_string(), "refuses: it needs a user and a password"),
        (format!("ann:wrong@{}", proxy.address), "the user or the password is wrong"),
        (format!("ann:secret@{}", proxy.address), "cannot reach it: connection refused"),
    ] {
        add_context(&world, "inner --replace", &socks);
        assert_ends(&world.run("topic list --context inner"), 5, cause);
    }
    assert_ends(&world.run("context add other -n a:1 --socks http://gate:3128"), 2, "only SOCKS5");
    assert_ends(&world.run("topic list --socks localhost:1080"), 2, "rmq context add");
}

#[test]
fn a_context_behind_a_proxy_is_not_the_local_cluster_with_its_address() {
    let world = World::with_cluster();
    let proxy = SocksProxy::start(None);
    world.ok(&format!("context add remote -n {} --socks {}", world.namesrv(), proxy.address));

    assert!(world.tried("down --context remote").is_err());
    assert_ends(&world.run("up --name remote"), 2, "belongs to the cluster at");
    // Both ways lead to one broker, so a mirror would copy its own copies.
    let mirror = world.run("mirror --from remote --to default --finish");
    assert_ends(&mirror, 2, "both clusters have the broker");
}

#[test]
fn unreachable_brokers_behind_a_reachable_name_server_get_the_hint() {
    let world = World::with_cluster();
    world.ok("produce Orders x");
    let has_hint = |output: Output| String::from_utf8_lossy(&output.stderr).contains("--socks");
    assert!(!has_hint(world.run("topic status Unknown")));

    world.ok("broker config set advertise=broker.invalid:10911 --yes");
    until_ok(|| {
        let route = world.ok("topic route Orders");
        if route.contains("broker.invalid") { Ok(()) } else { Err(route) }
    });
    for line in ["cluster list", "produce Orders x", "consume Orders --exit-at-end", "group lag"] {
        assert!(has_hint(world.run(&format!("{line} --timeout 1s"))), "{line}");
    }
}

#[test]
fn mqadmin_takes_the_proxies_of_apaches_tool() {
    let world = World::with_cluster();
    let proxy = SocksProxy::start(None);
    let cluster_list = |variable: &str, value: &str, namesrv: &str| {
        let mut command = world.command(&["mqadmin", "clusterList", "-n", namesrv]);
        command.env(variable, value).output().unwrap()
    };
    let json = |network: &str| format!(r#"{{"{network}":{{"addr":"{}"}}}}"#, proxy.address);
    let property = format!("-Dcom.rocketmq.socks.proxy.config={}", json("0.0.0.0/0"));

    for (variable, value) in [("socksProxyJson", json("0.0.0.0/0")), ("JAVA_OPT", property)] {
        assert_ends(&cluster_list(variable, &value, &inner_name_server(&world)), 0, "");
        assert_eq!(proxy.take_targets(), [inner_name_server(&world), world.broker()].into());
    }
    assert_ends(&cluster_list("socksProxyJson", &json("10.0.0.0/8"), &world.namesrv()), 0, "");
    assert_eq!(proxy.take_targets(), [].into());
    assert_ends(&cluster_list("socksProxyJson", "[]", &world.namesrv()), 2, "is invalid");
}

#[test]
fn the_proxy_of_the_current_context_does_not_apply_to_another_cluster() {
    let world = World::with_cluster();
    let proxy = SocksProxy::start(None);
    add_context(&world, "inner --use", &proxy.address.to_string());

    let mut command = world.command(&["mqadmin", "clusterList", "-n", &world.namesrv()]);
    assert_ends(&command.env_remove("NAMESRV_ADDR").output().unwrap(), 0, "");
    assert_eq!(proxy.take_targets(), [].into());
}

#[test]
fn a_port_with_another_protocol_is_named() {
    const HTTP2_SETTINGS: &[u8] = b"\0\0\x06\x04\0\0\0\0\0\0\x03\x7f\xff\xff\xff";
    let world = World::without_cluster();
    for (greeting, protocol, hint) in [
        (HTTP2_SETTINGS, "speaks gRPC", "8080"),
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "speaks HTTP", "9876"),
        (b"SSH-2.0-OpenSSH_9.2\r\n", "speaks SSH", "context add"),
    ] {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let command = world.command(&["topic", "route", "Orders", "-n", &address]).spawn().unwrap();
        let (mut stream, _) = listener.accept().unwrap();
        stream.read_exact(&mut [0; 4]).unwrap();
        stream.write_all(greeting).unwrap();

        let output = command.wait_with_output().unwrap();
        assert_ends(&output, 5, protocol);
        assert_ends(&output, 5, hint);
    }
}

#[test]
fn a_grpc_client_at_the_name_server_or_the_console_is_sent_to_a_broker() {
    let world = World::without_cluster();
    let console = free_port();
    world.ok(&format!("up --set consolePort={console}"));
    for address in [world.namesrv(), format!("127.0.0.1:{console}")] {
        let call = "POST /apache.rocketmq.v2.MessagingService/QueryRoute HTTP/1.1\r\n\
                    host: localhost\r\ncontent-type: application/grpc\r\nconnection: close\r\n\r\n";
        let mut stream = TcpStream::connect(address).unwrap();
        stream.write_all(call.as_bytes()).unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        assert!(response.contains("grpc-status: 12") && response.contains("broker"), "{response}");
    }
}

#[test]
fn a_question_leaves_a_silent_name_server_out_sooner_than_a_backup() {
    let world = World::with_cluster();
    world.ok("produce Orders x");
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let servers = format!("-n {};{}", silent.local_addr().unwrap(), world.namesrv());

    let question = world.run(&format!("topic status Orders --timeout 60s {servers}"));
    assert_ends(&question, 0, "is left out: no answer within 1s");
    let backup = world.run(&format!("backup create all.rmq --timeout 1500ms {servers}"));
    assert_ends(&backup, 0, "1.5s");
}
