//! Checks the pages and forms of `rmq console` with requests as a browser sends them.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::{Child, Command};

use serde_json::Value;

use crate::common::messages::until_stored;
use crate::support::waiting::until_ok;
use crate::world::World;

/// A running console. Dropping it stops the process.
struct Console {
    process: Child,
    address: String,
}

impl Console {
    fn open(world: &World, options: &[&str]) -> Self {
        let arguments = [&["console", "--port", "0"], options].concat();
        Self::start(&mut world.command(&arguments))
    }

    fn start(command: &mut Command) -> Self {
        let mut process = command.spawn().unwrap();
        let mut line = String::new();
        BufReader::new(process.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        let (_, address) = line.trim().split_once("http://").expect("an address");
        Self { address: address.to_owned(), process }
    }

    /// Returns head and body of the response.
    fn get(&self, path: &str, host: &str, accept: &str) -> (String, String) {
        self.ask(&format!("GET {path} HTTP/1.1\r\nHost: {host}\r\nAccept: {accept}\r\n"), "")
    }

    /// Sends a form of a page from `origin`.
    fn post(&self, path: &str, origin: &str, form: &str) -> (String, String) {
        let head = format!(
            "POST {path} HTTP/1.1\r\nHost: {}\r\nOrigin: {origin}\r\nContent-Length: {}\r\n\
             Content-Type: application/x-www-form-urlencoded\r\n",
            self.address,
            form.len()
        );
        self.ask(&head, form)
    }

    fn ask(&self, head: &str, body: &str) -> (String, String) {
        let mut connection = TcpStream::connect(&self.address).unwrap();
        write!(connection, "{head}Connection: close\r\n\r\n{body}").unwrap();
        let mut response = String::new();
        connection.read_to_string(&mut response).unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head.to_owned(), body.to_owned())
    }

    fn html(&self, path: &str) -> String {
        let (head, body) = self.get(path, &self.address, "text/html");
        assert!(head.starts_with("HTTP/1.1 200 "), "{path}: {head}");
        body
    }

    fn json(&self, path: &str) -> Value {
        let (head, body) = self.get(path, &self.address, "application/json");
        assert!(head.starts_with("HTTP/1.1 200 "), "{path}: {head}");
        serde_json::from_str(&body).unwrap()
    }
}

impl Drop for Console {
    fn drop(&mut self) {
        drop(self.process.kill());
        drop(self.process.wait());
    }
}

#[test]
fn pages_show_the_results_of_commands() {
    let world = World::with_cluster();
    let hostile = "<script>alert(1)</script>";
    let sent =
        world.rmq(&["produce", "Shown", hostile, "--tag", "'><b>", "--key", "\"k", "-o", "json"]);
    let sent: Value = serde_json::from_slice(&sent.stdout).unwrap();
    let listed = until_ok(|| {
        let listed = world.rmq(&["message", "list", "Shown", "-o", "json"]);
        let listed: Value = serde_json::from_slice(&listed.stdout).map_err(|e| e.to_string())?;
        if listed[0].is_null() { Err("no message".to_owned()) } else { Ok(listed) }
    });
    let console = Console::open(&world, &[]);
    assert_eq!(console.json("/topics/Shown")["Newest messages"]["result"], listed);
    let id = sent[0]["msgId"].as_str().unwrap();
    let topic = console.html("/topics/Shown?panel=2");
    assert!(topic.contains(&format!("href=\"/topics/Shown/messages/{id}\"")), "{topic}");
    let message = until_ok(|| {
        let message = console.html(&format!("/topics/Shown/messages/{id}?panel=0"));
        if message.contains("alert(1)") { Ok(message) } else { Err(message) }
    });
    for page in [&topic, &message] {
        assert!(page.contains("&lt;script&gt;alert(1)"), "{page}");
        assert!(!page.contains("<script") && !page.contains("<b>"), "{page}");
    }
    assert!(console.html("/topics/%3Cb%3E?panel=0").contains("in of &lt;b&gt;"));
    // A name that looks like an option is a name.
    let problem = &console.json("/topics/--help")["Queues"]["error"];
    assert_eq!(problem["exitCode"], 3, "{problem}");
}

#[test]
fn tables_are_sorted_searched_and_divided_into_pages() {
    let world = World::with_cluster();
    let console = Console::open(&world, &[]);
    let settings = |query: &str| console.html(&format!("/brokers/broker-a?panel=2&{query}"));
    let position = |page: &str, key: &str| page.find(&format!(">{key}</td>"));
    let first = settings("");
    assert!(first.contains("1 – 100 / ") && first.contains("from2=100"), "{first}");
    let found = settings("find2=filereserved");
    assert!(position(&found, "fileReservedTime").is_some() && !found.contains("flushDiskType"));
    let falling = settings("sort2=-KEY&find2=flush");
    assert!(
        position(&falling, "flushDiskType")
            > position(&falling, "flushLeastPagesWhenWarmMapedFile")
    );
    let rising = settings("sort2=KEY&find2=flush");
    assert!(
        position(&rising, "flushDiskType") < position(&rising, "flushLeastPagesWhenWarmMapedFile")
    );
}

#[test]
fn foreign_names_are_rejected_and_nothing_runs_that_is_not_the_consoles() {
    let world = World::without_cluster();
    let console = Console::open(&world, &[]);
    let (head, body) = console.get("/", "rebound.example:8080", "text/html");
    assert!(head.starts_with("HTTP/1.1 421 "), "{head}");
    assert!(!body.contains("rmq doctor"));
    for host in ["localhost:1", "127.0.0.1"] {
        let (head, _) = console.get("/", host, "text/html");
        assert!(head.starts_with("HTTP/1.1 200 "), "{head}");
        assert!(head.contains("content-security-policy: default-src 'none'; script-src 'self'"));
    }
    // Without a name server, each panel tells why it is empty.
    let page = console.json("/brokers");
    assert_eq!(page["Load"]["error"]["exitCode"], 5, "{page}");
}

#[test]
fn changes_are_previewed_recorded_and_accepted_from_the_consoles_own_pages_only() {
    let world = World::with_cluster();
    let console = Console::open(&world, &[]);
    let origin = format!("http://{}", console.address);
    let exists = || world.rmq(&["topic", "describe", "Made"]).status.success();
    let preview = console.html("/topics?change=0&queues=3&topic=Made");
    assert!(preview.contains("3 queues") && preview.contains("method=\"post\""), "{preview}");
    let form = "change=0&queues=3&topic=Made";
    for stranger in ["http://evil.example", "null", ""] {
        let (head, _) = console.post("/topics", stranger, form);
        assert!(head.starts_with("HTTP/1.1 403 "), "{head}");
    }
    assert!(!exists());
    let (head, page) = console.post("/topics", &origin, form);
    assert!(head.starts_with("HTTP/1.1 200 ") && exists(), "{head}{page}");
    // What cannot be undone needs the name.
    let delete = "change=2&confirmed=";
    assert!(
        console.post("/topics/Made", &origin, delete).0.starts_with("HTTP/1.1 403 ") && exists()
    );
    assert!(
        console
            .post("/topics/Made", &origin, &format!("{delete}Made"))
            .0
            .starts_with("HTTP/1.1 200 ")
    );
    assert!(!exists());
    let changes = world.rmq(&["console", "changes", "-o", "json"]);
    let changes: Value = serde_json::from_slice(&changes.stdout).unwrap();
    assert_eq!(changes[0]["command"], "rmq topic delete Made");
    assert_eq!(changes[1]["command"], "rmq topic create --queues=3 Made");
    assert_eq!((&changes[1]["done"], &changes[1]["address"]), (&true.into(), &"127.0.0.1".into()));
    // With the option, there is no way to change something.
    let reader = Console::open(&world, &["--read-only"]);
    assert!(!reader.html("/topics").contains("Create a topic"));
    let origin = format!("http://{}", reader.address);
    assert!(reader.post("/topics", &origin, form).0.starts_with("HTTP/1.1 403 ") && !exists());
}

#[test]
fn an_account_of_the_cluster_can_sign_in_and_has_its_own_rights() {
    let world = World::with_accounts().unsigned();
    let console = Console::open(&world, &[]);
    let origin = format!("http://{}", console.address);
    let (head, _) = console.get("/", &console.address, "text/html");
    assert!(head.contains("location: /sign-in?"), "the first visit needs a login: {head}");
    for wrong in ["name=snap-admin&secret=wrong-secret", "name=nobody&secret=snap-admin-secret"] {
        let (head, page) = console.post("/sign-in", &origin, wrong);
        assert!(head.starts_with("HTTP/1.1 403 ") && !head.contains("rmq-"), "{head}{page}");
    }
    let right = "name=snap-admin&secret=snap-admin-secret&next=//evil.example/";
    let (head, page) = console.post("/sign-in", &origin, right);
    assert!(head.starts_with("HTTP/1.1 303 "), "{head}{page}");
    assert!(head.contains("location: /\r\n"), "{head}");
    let cookie = head.lines().find_map(|line| line.strip_prefix("set-cookie: ")).unwrap();
    let cookie = cookie.split(';').next().unwrap();
    let request = format!(
        "GET /access?panel=0 HTTP/1.1\r\nHost: {}\r\nCookie: {cookie}\r\n",
        console.address
    );
    let (_, accounts) = console.ask(&request, "");
    assert!(accounts.contains("snap-reader"), "{accounts}");
}

#[test]
fn downloads_open_in_a_spreadsheet() {
    let world = World::with_cluster();
    assert!(world.rmq(&["produce", "Sheet", "=1+1", "--tag", "订单"]).status.success());
    let console = Console::open(&world, &[]);
    let download = |path| console.get(path, &console.address, "*/*");
    let (head, csv) = download("/topics/Sheet?panel=2&as=csv");
    assert!(head.contains("filename=\"message-list.csv\""), "{head}");
    assert!(csv.starts_with("\u{feff}topic,") && csv.contains(",订单,[],{},'=1+1,"), "{csv}");
    let (head, _) = download("/topics/Missing?panel=2&as=csv");
    assert!(head.starts_with("HTTP/1.1 404 "), "{head}");
}

#[test]
fn bodies_are_converted_from_the_encoding_in_the_address() {
    let world = World::with_cluster();
    std::fs::write(world.path().join("body"), b"Gr\xf6\xdfe").unwrap();
    world.ok("produce Sizes --file body");
    until_stored(&world, "Sizes", 1);
    let console = Console::open(&world, &[]);
    assert!(console.html("/topics/Sizes?wait=1").contains("Binary data"));
    let list = console.html("/topics/Sizes?wait=1&encoding=windows-1252");
    assert!(list.contains("<code>Größe</code>"), "{list}");
    let (_, link) = list.split_once("class=\"opener\" href=\"").expect("a link");
    let (address, _) = link.split_once('"').expect("an address");
    let page = console.html(&format!("{address}&wait=1"));
    assert!(page.contains("Größe</pre>"), "{page}");
}

#[test]
fn times_are_read_in_the_zone_of_the_browser() {
    let world = World::with_cluster();
    assert!(world.rmq(&["topic", "create", "ZonedDateTime"]).status.success());
    let console = Console::open(&world, &[]);
    let page = console.html("/topics/ZonedDateTime?panel=4&from=2026/1/31+8:00&zone=Asia/Shanghai");
    assert!(page.contains("--from is <time datetime=\"2026-01-31T00:00:00Z\">"), "{page}");
}

#[test]
fn the_form_sends_to_a_lite_topic_and_the_pages_show_it() {
    let world = World::with_cluster();
    world.ok("topic create Chats --type lite");
    world.ok("group create agents --lite Chats");
    let console = Console::open(&world, &[]);
    let origin = format!("http://{}", console.address);
    console.post("/topics/Chats", &origin, "change=0&body=hello&lite-topic=room-42");
    assert_eq!(world.ok("consume Chats --lite room-42 --exit-at-end"), "hello\n");
    for (path, text) in [
        ("/topics/Chats", "room-42"),
        ("/topics/Chats", "Lite topics: 1"),
        ("/groups/agents", "Lite topics with"),
    ] {
        until_ok(|| {
            let page = console.html(path);
            if page.contains(text) { Ok(()) } else { Err(page) }
        });
    }
}

#[test]
fn messages_are_sent_as_typed_and_edited_copies_keep_the_rest() {
    let world = World::with_cluster();
    std::fs::write(world.path().join("body"), b"\xff\0").unwrap();
    let produce = "produce Edit --file body --tag old --key k --property a=b --queue 0 -o name";
    let id = world.ok(produce);
    let path = format!("/topics/Edit/messages/{}", id.trim());
    until_ok(|| world.tried(&format!("message get {}", id.trim())));
    let console = Console::open(&world, &[]);
    let origin = format!("http://{}", console.address);
    assert!(console.html(&format!("{path}?change=1")).contains("name=\"tag\" value=\"old\""));
    console.post(&path, &origin, "change=1&tag=new&keys=&body=");
    console.post("/topics/Edit", &origin, "change=0&tag=typed&keys=%25i&body=50%25i+%25%25");
    let with_tag =
        |tag| world.ok(&format!("consume Edit --exit-at-end --tag {tag} -f %v{{hex}}|%k|%h"));
    assert_eq!(with_tag("new"), "ff00||{\"a\":\"b\"}\n");
    assert_eq!(with_tag("typed"), "35302569202525|%i|{}\n");
    let form = "change=0&tag=more&body=x&properties=a%3D%25i%0D%0A%0D%0Ab%3Dc+d&message-group=g";
    console.post("/topics/Edit", &origin, form);
    let sent = with_tag("more");
    let properties = [r#""a":"%i""#, r#""b":"c d""#, r#""__SHARDINGKEY":"g""#];
    assert!(properties.iter().all(|property| sent.contains(property)), "{sent}");
}

#[test]
fn unknown_names_and_addresses_are_not_found() {
    let world = World::with_cluster();
    world.ok("produce Known hello");
    let console = Console::open(&world, &[]);
    let names =
        ["topics/No", "groups/no", "dead-letters/no", "brokers/no", "topics/Known/messages/1"];
    for path in names.into_iter().chain(["nowhere"]) {
        let (head, page) = console.get(&format!("/{path}?wait=1"), &console.address, "text/html");
        assert!(
            head.starts_with("HTTP/1.1 404 ") && page.contains("Go to the overview"),
            "{path}: {head}"
        );
        assert!(head.contains("content-security-policy"), "{head}");
    }
    assert!(console.html("/access?wait=1").contains("Access control is off"));
}

#[test]
fn lists_hide_internal_topics_and_keep_their_state_in_the_address() {
    let world = World::with_cluster();
    world.ok("produce Small hello");
    world.ok("produce Large hello --count 1497");
    until_ok(|| world.tried("topic route Large"));
    let console = Console::open(&world, &[]);
    let topics = |query: &str| {
        let page = console.html(&format!("/topics?wait=1&{query}"));
        let links = page.split("href=\"/topics/").skip(1);
        links.map(|rest| rest.split('"').next().unwrap().to_owned()).collect::<Vec<_>>()
    };
    assert_eq!(topics(""), ["Large", "Small"]);
    assert_eq!(topics("sort=messages&page=99999999999"), ["Small", "Large"]);
    assert_eq!(topics("find=tbw"), [""; 0]);
    assert_eq!(topics("find=tbw&internal=1"), ["TBW102"]);
}

#[test]
fn previews_reject_what_the_change_would_reject() {
    let world = World::with_cluster();
    let console = Console::open(&world, &[]);
    for (path, reason) in [
        ("/topics?change=0&queues=1&topic=no+spaces", "characters"),
        ("/topics?change=0&queues=0&topic=Fine", "--queues"),
        ("/topics/Missing?change=0&body=x", "has no route"),
        ("/brokers/broker-a?change=0&setting=fileReservedTime%3Dsoon", "must be"),
        ("/brokers/broker-a?change=3", "no group with automatic failover"),
    ] {
        let page = console.html(path);
        let dialog = page.split_once("id=\"change\"").unwrap().1;
        assert!(dialog.contains(reason) && !dialog.contains("button primary"), "{path}: {dialog}");
    }
}

#[test]
fn browsers_read_protobuf_but_name_no_file_and_read_no_environment() {
    let world = World::with_cluster();
    let schema = "syntax = \"proto3\"; message Order { int32 total = 1; }";
    std::fs::write(world.path().join("order.proto"), schema).unwrap();
    let id = world.ok(r#"produce Typed {"total":150} --proto order.proto --type Order -o name"#);
    until_ok(|| world.tried(&format!("message get {}", id.trim())));
    let plain = Console::open(&world, &[]);
    let typed = Console::open(&world, &["--proto", "order.proto"]);
    let search = "/topics/Typed?wait=1&type=Order&proto=order.proto&where=.body.total%3E100";
    assert!(typed.html(search).contains("{&quot;total&quot;:150}"));
    assert!(!plain.html(search).contains("--proto="));
    let message = format!("/topics/Typed/messages/{}", id.trim());
    assert!(typed.html(&format!("{message}?wait=1&type=Order")).contains("class=\"literal\">150<"));
    let (head, _) =
        plain.get("/topics/Typed?source=messages&as=json&where=env", &plain.address, "*/*");
    assert!(head.starts_with("HTTP/1.1 400 "), "{head}");
    // The deepest expressions that are accepted fit into the stack.
    for deep in [
        "-".repeat(47) + "1",
        ".[".repeat(15) + "0" + &"]".repeat(15),
        ".".to_owned() + &"?".repeat(47),
    ] {
        plain.html(&format!("/topics/Typed?source=messages&as=json&where={deep}"));
    }
}

#[test]
fn a_console_stays_with_the_context_of_its_start() {
    let world = World::with_cluster();
    world.ok("topic create Orders");
    let console =
        Console::start(world.command(&["console", "--port", "0"]).env_remove("NAMESRV_ADDR"));
    let empty = World::with_name_server();
    world.ok(&format!("context add other -n {} --use", empty.namesrv()));
    assert!(console.json("/topics/Orders")["Queues"]["result"].is_array());
    world.ok("context remove default --yes");
    let (head, body) = console.get("/topics/Orders", &console.address, "application/json");
    assert!(
        head.starts_with("HTTP/1.1 401 ") || body.contains("`default` does not exist"),
        "{body}"
    );
}

#[test]
fn forms_report_a_key_that_no_message_has() {
    let world = World::with_cluster();
    world.ok("group create G");
    world.ok("topic create %DLQ%G");
    world.ok("produce %DLQ%G letter");
    let console = Console::open(&world, &[]);
    for path in ["/dead-letters/G", "/topics/%25DLQ%25G"] {
        let page = console.html(&format!("{path}?wait=1&where=.amount%3C100"));
        assert!(page.contains("which no message has"), "{page}");
    }
    // These are "Resend all" and "Discard all".
    for change in [2, 3] {
        let form = format!("change={change}&confirmed=G&where=.amount%3C100");
        let (_, page) =
            console.post("/dead-letters/G", &format!("http://{}", console.address), &form);
        assert!(page.contains("which no message has"), "{page}");
    }
    assert_eq!(world.ok("dlq export G --pending --select .body"), "\"letter\"\n");
}

#[test]
fn users_without_a_login_switch_only_to_contexts_without_an_account() {
    let world = World::with_cluster();
    let other = World::with_cluster();
    other.ok("topic create Elsewhere");
    world.ok(&format!("context add open -n {}", other.namesrv()));
    world.ok(&format!(
        "context add closed -n {} --access-key someone --secret-key something",
        other.namesrv()
    ));
    let console = Console::open(&world, &["-n", &world.namesrv()]);
    let page = console.html("/explain");
    assert!(page.contains("context=open") && !page.contains("closed"), "{page}");
    let has_topic =
        |context| console.html(&format!("/topics?wait=1&context={context}")).contains("Elsewhere");
    assert_eq!(["open", "default", ""].map(has_topic), [true, false, false]);
    for context in ["closed", "unknown"] {
        let (head, page) =
            console.get(&format!("/topics?context={context}"), &console.address, "*/*");
        assert!(head.starts_with("HTTP/1.1 404 ") && page.contains("context is not available"));
    }
    // A form whose preview was for the other cluster changes nothing in this one.
    let form = "change=0&queues=1&topic=Misplaced&previewed-in=open";
    let (head, _) = console.post("/topics", &format!("http://{}", console.address), form);
    assert!(head.starts_with("HTTP/1.1 403 ") && world.tried("topic route Misplaced").is_err());
    let strict = Console::open(&world, &["-n", &world.namesrv(), "--all-contexts"]);
    assert!(
        strict.get("/?context=closed", &strict.address, "text/html").0.starts_with("HTTP/1.1 303 ")
    );
}
