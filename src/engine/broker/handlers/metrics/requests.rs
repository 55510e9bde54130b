//! The metrics about requests.

use crate::state::waiting::workers::{BlockingWorkers, Class};
use crate::stats::requests::{BOUNDS_MS, Exchange, RequestTimes};
use rmq_protocol::request::codes::{Execution, RequestCode};
use rmq_protocol::request::responses::ResponseCode;
use rmq_util::monitor::{Labels, Metrics};

pub fn times(times: &RequestTimes, metrics: &mut Metrics) {
    let all = times.all();
    let labelled = all.iter().map(|(exchange, histogram)| (labels(*exchange), *histogram));
    let help = "Time from the arrival of a request to its answer";
    metrics.histograms("rocketmq_rpc_latency_milliseconds", help, &BOUNDS_MS, labelled.collect());

    for (resource, code) in [
        ("topic", RequestCode::UpdateAndCreateTopic),
        ("consumer_group", RequestCode::UpdateAndCreateSubscriptionGroup),
    ] {
        let succeeded = all
            .iter()
            .filter(|(exchange, _)| *exchange == Exchange::Remoting(code, ResponseCode::Success));
        let labelled = succeeded
            .map(|(_, histogram)| (vec![("invocation_status", "success".to_owned())], *histogram));
        let name = format!("rocketmq_{resource}_create_execution_time_milliseconds");
        metrics.histograms(&name, "Time to create or change one", &BOUNDS_MS, labelled.collect());
    }
}

fn labels(exchange: Exchange) -> Labels {
    let (protocol, request, response, may_wait) = match exchange {
        Exchange::Remoting(request, response) => {
            let may_wait = request.execution() == Execution::Pull
                || matches!(request, RequestCode::PopMessage | RequestCode::Notification);
            ("remoting", request.name().to_lowercase(), response.name().to_lowercase(), may_wait)
        }
        Exchange::Grpc(call, code) => {
            ("grpc", snake_case(call), snake_case(&format!("{code:?}")), call == "ReceiveMessage")
        }
    };
    vec![
        ("protocol_type", protocol.to_owned()),
        ("request_code", request),
        ("response_code", response),
        ("is_long_polling", may_wait.to_string()),
        ("result", "success".to_owned()),
    ]
}

/// `SendMessage` becomes `send_message`.
fn snake_case(name: &str) -> String {
    let mut snake = String::new();
    for (at, letter) in name.chars().enumerate() {
        if at > 0 && letter.is_uppercase() {
            snake.push('_');
        }
        snake.extend(letter.to_lowercase());
    }
    snake
}

pub fn queues(lanes: &BlockingWorkers, metrics: &mut Metrics) {
    let classes = [
        ("send", Class::Send),
        ("pull", Class::Pull),
        ("heartbeat", Class::Heartbeat),
        ("transaction", Class::Transaction),
        ("query_message", Class::Query),
        ("admin", Class::Other),
    ];
    let values = classes
        .map(|(name, class)| (vec![("processor", name.to_owned())], lanes.load(class).0 as f64));
    metrics.gauges("rocketmq_processor_watermark", "Requests that wait for a thread", values);
}
