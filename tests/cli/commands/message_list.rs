//! Checks the memory limit of `rmq message list`.

use rmq_protocol::message::compression::{DEFLATED_FLAGS, deflate};
use rmq_protocol::request::responses::ResponseCode;

use crate::common::messages::until_stored;
use crate::common::output::{json_when_ready, values_at};
use crate::common::processes::run_with_input;
use crate::support::connection::Peer;
use crate::support::requests::send;
use crate::support::waiting::until;
use crate::world::{World, assert_ends};

#[test]
fn a_listing_inflates_no_more_than_its_limit() {
    let world = World::with_cluster();
    let mut large = send(("Large", 0), 0, String::new()).with_body(deflate(&vec![b'x'; 4_000_000]));
    large.fields.set("sysFlag", DEFLATED_FLAGS.to_string());
    let responses = Peer::local(world.base_port()).ask_at_once(&vec![large; 70]);
    assert!(responses.iter().all(|response| response.response_code() == ResponseCode::Success));
    until("all are readable", || {
        json_when_ready(&world, "topic status Large")[0]["maxOffset"] == 70
    });
    assert!(world.tried("message list Large --count 70 -o name").unwrap_err().contains("256 MiB"));
    assert_eq!(
        world.ok("consume Large --from @62 --exit-at-end -f %o"),
        (62..70).map(|n| format!("{n}\n")).collect::<String>()
    );
}

#[test]
fn bodies_in_gbk_are_shown_and_searched_on_request() {
    let world = World::with_cluster();
    let body = b"{\"name\":\"\xb6\xa9\xb5\xa5\"}";
    assert_ends(&run_with_input(&world, "produce Orders", body), 0, "");
    until_stored(&world, "Orders", 1);
    let text = r#"{"name":"订单"}"#;
    for command in ["list", "browse"] {
        let search = format!("message {command} Orders --body 订单");
        assert!(world.ok(&format!("{search} --encoding gbk")).contains(text));
        assert!(!world.ok(&search).contains("name"));
        assert!(world.ok(&format!("message {command} Orders --body name")).contains("15 bytes"));
    }
    let id = world.ok("message list Orders -o name");
    let get = format!("message get {}", id.trim());
    assert!(world.ok(&format!("{get} --encoding gbk")).contains(text));
    assert!(world.ok(&get).contains("B6A9B5A5"));

    // Programs get the bytes, unless they ask for text.
    assert!(values_at(&world, "message list Orders", "/body")[0].is_null());
    assert_eq!(world.run("consume Orders --exit-at-end --raw").stdout, body);
    assert_eq!(
        world.ok("consume Orders --exit-at-end --encoding GBK --select .body.name"),
        "订单\n"
    );
}
