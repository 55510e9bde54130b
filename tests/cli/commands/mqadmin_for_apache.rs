//! Checks the commands of `rmq mqadmin` for features that only Apache RocketMQ 5 has, against a
//! server with fixed responses. The request codes are numbers, because the tests compare what is
//! sent on the wire. The interop suite `parity-5-features` runs the commands against Apache itself.

use std::io::Write;
use std::net::{TcpListener, TcpStream};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use rmq_protocol::frame::{Frame, Response};
use rmq_protocol::request::codes::RequestCode;
use rmq_protocol::request::ext::FieldList;

use crate::support::connection::read_frame;
use crate::world::World;

/// Stands for the address of the server in command lines, responses and output.
const SERVER: &str = "SERVER";

/// A request code, and the header fields (`key=value`, separated by blanks) or the body of its response.
type Canned = (i32, &'static str);

const LEADER: Canned = (1005, "group=g controllerLeaderId=n0 controllerLeaderAddress=SERVER");

const ROUTE: Canned = (
    105,
    r#"{"brokerDatas":[{"brokerAddrs":{0:"SERVER"},"brokerName":"a","cluster":"C"}],"queueDatas":[]}"#,
);

/// What a command has sent and printed.
struct Exchange {
    /// The code, the sorted fields and the body of each request.
    requests: Vec<String>,
    /// Standard output and standard error, with single blanks between the words.
    lines: Vec<String>,
    exit_code: Option<i32>,
}

/// Runs `mqadmin line` against a server that gives `responses`, and refuses all other requests.
fn exchange(line: &str, responses: &[Canned]) -> Exchange {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let requests = Mutex::new(Vec::new());
    let is_done = AtomicBool::new(false);
    let serve = |mut stream: TcpStream| {
        while let Ok(request) = read_frame(&mut stream) {
            // The settings of a server tell what it can do.
            if request.request_code() != RequestCode::GetNamesrvConfig
                && request.fields().get("rmqAbilities").unwrap().is_none()
            {
                requests.lock().unwrap().push(described(&request));
            }
            let mut bytes = Vec::new();
            reply(&request, responses, &address).encode(&request, &mut bytes);
            stream.write_all(&bytes).unwrap();
        }
    };
    let output = std::thread::scope(|scope| {
        scope.spawn(|| {
            for stream in listener.incoming().take_while(|_| !is_done.load(Ordering::SeqCst)) {
                scope.spawn(|| serve(stream.unwrap()));
            }
        });
        let line = format!("mqadmin {line} -n {SERVER}").replace(SERVER, &address);
        let output = World::without_cluster().rmq(&Vec::from_iter(line.split(' ')));
        is_done.store(true, Ordering::SeqCst);
        TcpStream::connect(&address).unwrap();
        output
    });
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    let words = |line: &str| Vec::from_iter(line.split_whitespace()).join(" ");
    let text = text.replace(&address, SERVER);
    let lines = text.lines().map(words).filter(|line| !line.is_empty()).collect();
    Exchange { requests: requests.into_inner().unwrap(), lines, exit_code: output.status.code() }
}

fn described(request: &Frame) -> String {
    let fields = request.fields().to_list().unwrap();
    let fields = fields.0.iter().filter(|(key, _)| key != "invokeTime");
    let mut words = Vec::from_iter(fields.map(|(key, value)| format!("{key}={value}")));
    words.sort();
    let body = String::from_utf8_lossy(request.body());
    format!("{} {}{body}", request.code, words.join(" ")).trim_end().to_owned()
}

fn reply(request: &Frame, responses: &[Canned], address: &str) -> Response {
    let Some((_, response)) = responses.iter().find(|(code, _)| *code == request.code) else {
        return Response::not_supported(request.code);
    };
    let response = response.replace(SERVER, address);
    if response.starts_with('{') {
        return Response::with_body(response);
    }
    let mut fields = FieldList::default();
    for (key, value) in response.split(' ').filter_map(|field| field.split_once('=')) {
        fields.set(key.to_owned(), value.to_owned());
    }
    Response::success().and_fields(fields)
}

#[test]
fn a_change_of_one_server_is_confirmed_in_one_line() {
    for (line, code, request, printed) in [
        (
            "addBroker -c SERVER -b /a.conf",
            902,
            "configPath=/a.conf",
            "add broker to SERVER success",
        ),
        (
            "removeBroker -c SERVER -b C:a:1",
            903,
            "brokerClusterName=C brokerId=1 brokerName=a",
            "remove broker from SERVER success",
        ),
        (
            "resetMasterFlushOffset -b SERVER -o 7",
            908,
            "masterFlushOffset=7",
            "reset master flush offset to 7 success",
        ),
        (
            "switchTimerEngine -b SERVER -e R",
            5001,
            "E_T=R",
            "switchTimerEngine to ROCKSDB_TIMELINE success, SERVER",
        ),
        (
            "updateColdDataFlowCtrGroupConfig -b SERVER -g G -v 9",
            2001,
            "G=9",
            "updateColdDataFlowCtrGroupConfig success, SERVER",
        ),
    ] {
        let done = exchange(line, &[(code, "")]);
        assert_eq!(done.requests.last(), Some(&format!("{code} {request}")));
        assert_eq!((done.lines, done.exit_code), (vec![printed.to_owned()], Some(0)));
        let refused = exchange(line, &[]);
        assert!(refused.lines[0].starts_with("error: "), "{:?}", refused.lines);
        assert_ne!(refused.exit_code, Some(0), "{line}");
    }
}

#[test]
fn a_dry_run_sends_nothing_whatever_its_value_is() {
    for value in ["true", "false"] {
        let done = exchange(&format!("exportPopRecord -b SERVER -d {value}"), &[]);
        assert!(!done.requests.iter().any(|request| request.starts_with("200056")));
        assert!(done.lines[0].ends_with("dryRun=true"), "{:?}", done.lines);
    }
}

#[test]
fn the_leading_controller_elects_a_master() {
    let elected = (1002, "masterAddress=b:1 masterEpoch=2 syncStateSetEpoch=3");
    let done = exchange("electMaster -a SERVER -c C -bn a -b 2", &[LEADER, elected]);
    let request = "1002 brokerId=2 brokerName=a clusterName=C designateElect=true";
    assert_eq!(done.requests, ["1005", request]);
    assert_eq!(
        done.lines[2..],
        ["#BrokerMasterAddr b:1", "#MasterEpoch 2", "#SyncStateSetEpoch 3"]
    );
}

#[test]
fn controllers_without_a_leader_are_not_asked_to_elect() {
    let done = exchange("electMaster -a SERVER -c C -bn a -b 2", &[(1005, "group=g")]);
    assert_eq!(done.requests, ["1005"]);
    assert!(done.lines.concat().contains("have no leader"), "{:?}", done.lines);
    assert_ne!(done.exit_code, Some(0));
}

#[test]
fn a_broker_name_without_a_master_shows_its_replicas() {
    let states = r#"{"replicasInfoTable":{"a":{"masterEpoch":4,"syncStateSetEpoch":5,"notInSyncReplicas":
        [{"alive":false,"brokerAddress":"b:1","brokerId":1,"brokerName":"a"}]}}}"#;
    let done = exchange("getSyncStateSet -a SERVER -b a", &[LEADER, (1006, states)]);
    assert_eq!(done.requests, ["1005", r#"1006 ["a"]"#]);
    assert_eq!(
        done.lines,
        [
            "#brokerName a",
            "#MasterBrokerId null",
            "#MasterAddr null",
            "#MasterEpoch 4",
            "#SyncStateSetEpoch 5",
            "#SyncStateSetNums 0",
            "NotInSyncReplica: ReplicaIdentity{brokerName='a', brokerId=1, brokerAddress='b:1', alive=false}",
        ]
    );
}

#[test]
fn lite_topics_are_ranked_by_their_lag() {
    let lag = r#"{"totalLagCount":7,"lagCountTopK":[{"liteTopic":"x","lagCount":2},{"liteTopic":"y","lagCount":5}]}"#;
    let done = exchange("getLiteGroupInfo -p P -g G -k 2", &[ROUTE, (200_078, lag)]);
    assert_eq!(done.requests[1..], ["200078 group=G topK=2"]);
    assert_eq!(done.lines[1], "Total Lag Count: 7");
    assert_eq!(done.lines[5..7], ["1 y 5 -", "2 x 2 -"]);
}

#[test]
fn a_broker_without_lite_topics_fails_the_command() {
    let done = exchange("getParentTopicInfo -p P", &[ROUTE]);
    assert_eq!(done.lines[2], "[a] error.");
    assert_ne!(done.exit_code, Some(0));
}
