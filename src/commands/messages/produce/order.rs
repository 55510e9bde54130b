//! Warns if messages with the same key cannot keep their order.
//!
//! The queue of a key depends on the queues in the route. If a master is absent, and the name servers
//! do not remember its queues, keys move to other queues, and later move back.

use rmq_cli::error::CommandResult;
use rmq_cli::invocation::Cli;
use rmq_protocol::bodies::absence::Absence;
use rmq_protocol::names::TopicName;

pub(super) async fn warn_of_absent_masters(cli: &Cli, topic: &TopicName) -> CommandResult {
    let admin = cli.read_only_admin()?.for_auxiliary_query();
    // The first send asks for the route too, and then reports the error or creates the topic.
    let Ok((route, view)) = admin.route_and_view(topic).await else { return Ok(()) };
    // With an order configuration, no key moves: sends to an absent master fail.
    if route.order_topic_conf.is_some() {
        return Ok(());
    }

    // A drained master had no writable queues, and one with a slave is still in the route.
    let absent = view.absent().iter();
    let absent = absent.filter(|master| !route.absent_queues.contains_key(&master.name));
    for master in absent.filter(|master| !master.is_drained && master.why != Absence::OnlyCopies) {
        cli.out.warn(&format!(
            "{} is absent, so messages can overtake earlier ones with the same key; with \
             `rmq topic order`, such sends fail instead",
            master.name
        ));
    }
    Ok(())
}
