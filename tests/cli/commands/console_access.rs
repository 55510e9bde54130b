//! Checks who can use `rmq console`, what each user sees, and when access ends.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::support::node_process::NodeProcess;
use crate::support::ports::free_port;
use crate::support::waiting::{PATIENCE, until, until_ok};
use crate::world::World;

const ADMIN: &str = "name=snap-admin&secret=snap-admin-secret";

const READER: &str = "name=snap-reader&secret=snap-reader-secret";

/// A browser with the address of a console, and the headers that it adds to each request.
#[derive(Clone)]
struct Browser {
    address: String,
    headers: String,
    accept: &'static str,
}

fn browser(printed: &str) -> Browser {
    let (_, rest) = printed.split_once("http://").expect("an address");
    Browser {
        address: rest.split_whitespace().next().unwrap().to_owned(),
        headers: String::new(),
        accept: "application/json",
    }
}

/// Runs `command`, which prints the address of its console.
fn start(mut command: Command) -> (NodeProcess, Browser) {
    let mut process = NodeProcess(command.spawn().unwrap());
    let mut lines = BufReader::new(process.0.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
    let browser = browser(&lines.find(|line| line.contains("http://")).unwrap());
    (process, browser)
}

fn console(world: &World) -> (NodeProcess, Browser) {
    start(world.command(&["console", "--port", "0"]))
}

impl Browser {
    fn send(&self, method: &str, path: &str, form: &str) -> TcpStream {
        let Self { address, headers, accept } = self;
        let mut connection = until_ok(|| TcpStream::connect(address));
        connection.set_read_timeout(Some(PATIENCE)).unwrap();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: {address}\r\nOrigin: http://{address}\r\n{headers}\
             Accept: {accept}\r\nContent-Type: application/x-www-form-urlencoded\r\n\
             Connection: close\r\nContent-Length: {}\r\n\r\n{form}",
            form.len()
        );
        connection.write_all(request.as_bytes()).unwrap();
        connection
    }

    fn ask(&self, method: &str, path: &str, form: &str) -> String {
        let mut response = String::new();
        self.send(method, path, form).read_to_string(&mut response).unwrap();
        response
    }

    fn status(&self, path: &str) -> String {
        self.ask("GET", path, "")[9..12].to_owned()
    }

    fn sign_in(&self, form: &str) -> Self {
        let response = self.ask("POST", "/sign-in", form);
        let cookie = response.lines().find_map(|line| line.strip_prefix("set-cookie: "));
        let cookie = cookie.expect(&response).split(';').next().unwrap();
        Self { headers: format!("Cookie: {cookie}\r\n"), ..self.clone() }
    }
}

fn with_account(mut command: Command) -> Command {
    command.env("RMQ_ACCESS_KEY", "snap-admin").env("RMQ_SECRET_KEY", "snap-admin-secret");
    command
}

fn standalone(world: &World) -> Command {
    let port = world.namesrv().rsplit(':').next().unwrap().to_owned();
    let store = format!("storePathRootDir={}", world.path().join("data").display());
    world.command(&["standalone", "--port", &port, "--bind", "127.0.0.1", "--set", &store])
}

#[test]
fn every_console_with_an_account_asks_for_a_login() {
    let world = World::without_cluster();
    for command in [world.command(&["console", "--port", "0"]), standalone(&world)] {
        let (_process, browser) = start(with_account(command));
        assert_eq!(browser.status("/explain"), "401");
    }
    // The name server of a local cluster, whose passwords `rmq up` prints.
    let world = World::without_cluster();
    let port = format!("consolePort={}", free_port());
    let up = with_account(world.command(&["up", "--set", &port])).output().unwrap();
    let printed = String::from_utf8_lossy(&up.stderr);
    let browser = browser(&printed);
    assert_eq!(browser.status("/explain"), "401");
    let password = printed.split_once("admin with ").unwrap().1.split(',').next().unwrap();
    assert_eq!(browser.sign_in(&format!("name=admin&secret={password}")).status("/explain"), "200");
}

#[test]
fn a_console_without_an_account_asks_for_a_login_behind_a_proxy_or_once_it_gets_one() {
    let world = World::without_cluster();
    let tools = world.path().join("conf/tools.yml");
    std::fs::create_dir_all(tools.parent().unwrap()).unwrap();
    for mut command in [world.command(&["console", "--port", "0"]), standalone(&world)] {
        command.env("ROCKETMQ_HOME", world.path());
        let (_process, browser) = start(command);
        assert_eq!(browser.status("/explain"), "200");
        let headers = "X-Forwarded-For: 192.0.2.1\r\n".to_owned();
        assert_eq!(Browser { headers, ..browser.clone() }.status("/explain"), "401");
        std::fs::write(&tools, "accessKey: snap-admin\nsecretKey: snap-admin-secret\n").unwrap();
        assert_eq!(browser.status("/explain"), "401");
        std::fs::remove_file(&tools).unwrap();
    }
}

#[test]
fn users_see_only_the_changes_and_figures_that_they_may_read() {
    let world = World::with_accounts().unsigned();
    let (_process, anonymous) = console(&world);
    let admin = anonymous.sign_in(ADMIN);
    let reader = anonymous.sign_in(READER);
    admin.ask("POST", "/topics/Payments", "change=0&body=CONFIDENTIAL");
    reader.ask("POST", "/topics/Allowed", "change=0&body=HARMLESS");
    for path in ["/access", "/access?panel=3&as=csv"] {
        let seen = |browser: &Browser| {
            let page = browser.ask("GET", path, "");
            ["CONFIDENTIAL", "HARMLESS"].map(|body| page.contains(body))
        };
        let expected = [[true, true], [false, true], [false, false]];
        assert_eq!([&admin, &reader, &anonymous].map(seen), expected, "{path}");
    }
    assert!(!reader.ask("GET", "/?panel=1", "").contains("\"error\""));
    assert_eq!(anonymous.status("/?panel=1"), "401");
    // Pages keep results for a while, but not for other users.
    let sees = |browser: &Browser, path: &str, text: &str| {
        let browser = Browser { accept: "text/html", ..browser.clone() };
        browser.ask("GET", path, "").contains(text)
    };
    for (path, text) in
        [("/access?wait=1&tab=changes", "CONFIDENTIAL"), ("/access?wait=1", "/access/snap-admin")]
    {
        let seen = [&admin, &reader, &anonymous].map(|browser| sees(browser, path, text));
        assert_eq!(seen, [true, false, false], "{path}");
    }
}

#[test]
fn a_live_page_ends_at_sign_out() {
    let world = World::with_accounts().unsigned();
    let (_process, anonymous) = console(&world);
    for path in ["/clients?live=0", "/clients?live=page"] {
        let admin = anonymous.sign_in(ADMIN);
        let mut live = BufReader::new(admin.send("GET", path, "")).lines();
        assert!(live.any(|line| line.unwrap().starts_with("data:")));
        admin.ask("POST", "/sign-out", "");
        let rest: Vec<String> = live.take(20).map(Result::unwrap).collect();
        assert!(rest.len() < 20 && rest.contains(&"event: signed-out".to_owned()), "{rest:?}");
    }
}

#[test]
fn guesses_wait_even_if_the_connection_is_closed_and_hold_up_no_other_account() {
    let world = World::with_accounts().unsigned();
    let (_process, anonymous) = console(&world);
    let guess = || anonymous.send("POST", "/sign-in", "name=snap-reader&secret=wrong-secret");
    let began = Instant::now();
    // More than may wait: the first refusal shows that all others have reserved their time.
    let guesses: Vec<TcpStream> = (0..60).map(|_| guess()).collect();
    for guess in &guesses {
        guess.set_nonblocking(true).unwrap();
    }
    until_ok(|| {
        let mut response = [0; 8192];
        let mut is_refused = |guess: &TcpStream| {
            let len = guess.peek(&mut response).unwrap_or(0);
            String::from_utf8_lossy(&response[..len]).contains("too many failed logins")
        };
        guesses.iter().any(&mut is_refused).then_some(()).ok_or("no guess is refused")
    });
    drop(guesses);
    anonymous.sign_in(ADMIN);
    let response = anonymous.ask("POST", "/sign-in", READER);
    assert!(
        !response.contains("set-cookie") || began.elapsed() > Duration::from_secs(15),
        "{response}"
    );
}

#[test]
fn stalled_connections_are_closed_but_a_live_page_is_not() {
    let world = World::without_cluster();
    let (_process, browser) = start({
        let mut command = standalone(&world);
        command.args(["--set", "serverChannelMaxIdleTimeSeconds=2"]);
        command
    });
    let mut live = BufReader::new(browser.send("GET", "/waiting?live=", "")).lines();
    let mut stalled = TcpStream::connect(&browser.address).unwrap();
    stalled.set_read_timeout(Some(PATIENCE)).unwrap();
    let head = "POST /topics HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\n\
                Content-Type: application/x-www-form-urlencoded\r\nContent-Length: 9\r\n\r\na";
    stalled.write_all(head.as_bytes()).unwrap();
    stalled.read_to_end(&mut Vec::new()).unwrap();
    // The first results come after 5 seconds.
    assert!(live.any(|line| line.unwrap().starts_with("data:")));
}

#[test]
fn the_console_of_a_secure_cluster_gives_nobody_more_than_their_account() {
    let world = World::without_cluster();
    let port = format!("consolePort={}", free_port());
    let up = world.command(&["up", "--secure", "--set", &port]).output().unwrap();
    let printed = String::from_utf8_lossy(&up.stderr);
    let as_owner = |line: &str| world.ok(&format!("{line} --context default"));
    as_owner("topic create Orders");
    as_owner("acl set shop --secret shop-secret --allow Topic:Orders=Pub,Sub,Get");
    let anonymous = browser(&printed);
    for page in ["/", "/metrics"] {
        assert_eq!(anonymous.status(page), "401", "{page}");
    }

    let after =
        |words: &str| printed.split_once(words).unwrap().1.split([',', '\n']).next().unwrap();
    let logs = world.ok("logs");
    assert!(!logs.contains(after("admin with ")), "{logs}");
    let viewer = anonymous.sign_in(&format!("name=viewer&secret={}", after("anything, with ")));
    assert!(viewer.ask("GET", "/topics?panel=0", "").contains("Orders"));

    // The name server would obey the certificate of the console.
    let shop = anonymous.sign_in("name=shop&secret=shop-secret");
    let stop_sends = "change=1";
    for dialog in ["/brokers/broker-a?change=1", "/topics/Orders?change=1&queues=2"] {
        let preview = shop.ask("GET", dialog, "");
        assert!(
            preview.contains("may not make this change") && !preview.contains("button primary"),
            "{preview}"
        );
    }
    assert!(shop.ask("GET", "/topics/Orders?change=0&body=x", "").contains("Would send 1 message"));
    let refused = shop.ask("POST", "/brokers/broker-a", stop_sends);
    assert!(refused.contains("has no permission"), "{refused}");
    as_owner("produce Orders hello");
    assert!(shop.ask("GET", "/?panel=1", "").contains("may not read the statistics"));

    as_owner("acl delete shop --yes");
    until("the login of the deleted account ends", || shop.status("/explain") == "401");
    world.ok("console --new-passwords");
    assert_eq!(viewer.status("/explain"), "401");
}
