//! To a gRPC client, a cluster behaves like one broker, whatever its shape and entrance.
//!
//! `RMQ_SHAPES_SECONDS=600` plays histories with new seeds for ten minutes, and `RMQ_SHAPES_SEED` repeats one.

mod application;
mod cases;
mod cluster;
mod model;

use std::time::Instant;

use self::cluster::{Entrance, Shape};
use self::model::History;
use crate::support::runs::number;

/// Of five histories, four have two masters.
const SHAPES: [Shape; 5] = [
    Shape::TwoMastersWithSlaves,
    Shape::TwoPairs,
    Shape::TwoMastersWithSlaves,
    Shape::OneBroker,
    Shape::TwoPairs,
];
const ENTRANCES: [Entrance; 3] = [Entrance::GrpcServerPort, Entrance::Broker, Entrance::Proxy];

async fn play(seed: u64, rounds: usize) {
    let shape = SHAPES[seed as usize % SHAPES.len()];
    let entrance = ENTRANCES[seed as usize % ENTRANCES.len()];
    println!("RMQ_SHAPES_SEED={seed}: {shape:?} through {entrance:?}");
    let mut history = History::begin(shape, entrance, seed).await;
    for _ in 0..rounds {
        history.play_round().await;
    }
    history.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_history_shows_the_shape_of_the_cluster() {
    let began = Instant::now();
    match (number("RMQ_SHAPES_SEED"), number("RMQ_SHAPES_SECONDS")) {
        (None, None) => {
            for seed in 0..3 {
                play(seed, 1).await;
            }
        }
        (Some(seed), None) => play(seed, 2).await,
        (seed, Some(seconds)) => {
            let first = seed.unwrap_or_else(|| rand::random::<u32>().into());
            for seed in (first..).take_while(|_| began.elapsed().as_secs() < seconds) {
                play(seed, 2).await;
            }
        }
    }
}
