//! The two programs on the first page of the library's documentation, with their hidden lines.

mod send_and_consume {
    use rmq::{ClientConfig, Filter, Message, NamesrvAddrs, Producer, ProducerConfig};
    use rmq::{PushConfig, PushConsumer, StartAt};

    #[tokio::main]
    async fn main() -> Result<(), Box<dyn std::error::Error>> {
        let name_server = "127.0.0.1:9876";
        let broker = rmq::ThrowawayBroker::start().await?;
        let name_server = &broker.address().to_string();
        let client = ClientConfig::new(NamesrvAddrs::parse(name_server)?);

        let producer = Producer::start(ProducerConfig::new(client.clone(), "shop"));
        producer.send(&Message::new("Orders", "order 4711")).await?;
        producer.shutdown().await;

        let mut config = PushConfig::new(client, "billing").subscribe("Orders", Filter::All);
        config.start_at = StartAt::First;
        config.rebalance_interval = std::time::Duration::from_millis(100);
        let mut consumer = PushConsumer::start(config).await?;
        let delivery = consumer.next().await.expect("the consumer runs");
        assert_eq!(delivery.message.body, "order 4711");
        // A message that is not acknowledged is delivered again after a restart.
        delivery.ack();
        consumer.shutdown().await;
        broker.stop().await;
        Ok(())
    }

    #[test]
    fn runs() {
        main().unwrap();
    }
}

mod broker_inside_a_test {
    use rmq::{Message, Producer, ProducerConfig, SendStatus, ThrowawayBroker};

    #[tokio::main(flavor = "current_thread")]
    async fn main() -> Result<(), Box<dyn std::error::Error>> {
        let broker = ThrowawayBroker::with_settings(&[("maxMessageSize", "1024")]).await?;

        let producer = Producer::start(ProducerConfig::new(broker.client(), "shop"));
        let sent = producer.send(&Message::new("Orders", "small")).await?;
        assert_eq!(sent.status, SendStatus::SendOk);
        assert!(producer.send(&Message::new("Orders", vec![0; 2000])).await.is_err());

        producer.shutdown().await;
        broker.stop().await;
        Ok(())
    }

    #[test]
    fn runs() {
        main().unwrap();
    }
}
