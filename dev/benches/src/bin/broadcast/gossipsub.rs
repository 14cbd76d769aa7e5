//! A cluster of libp2p's gossipsub with its default settings: signed messages over TCP, Noise and Yamux.

use std::time::Duration;

use futures_util::StreamExt;
use libp2p::{
    Multiaddr, Swarm, SwarmBuilder,
    gossipsub::{Behaviour, Config, Event, IdentTopic, MessageAuthenticity},
    noise,
    swarm::SwarmEvent,
    tcp, yamux,
};
use rumormill_benches::Outcome;
use tokio::sync::mpsc;

use crate::run::{Publisher, Recorder};

/// Starts a node for each recorder, and connects it to all others, since ours know all members, too.
pub(crate) async fn start(recorders: &[Recorder]) -> Outcome<Vec<Publisher>> {
    let (mut addresses, mut publishers): (Vec<Multiaddr>, _) = (Vec::new(), Vec::new());
    for recorder in recorders.iter().cloned() {
        let mut swarm = SwarmBuilder::with_new_identity()
            .with_tokio()
            .with_tcp(tcp::Config::default(), noise::Config::new, yamux::Config::default)?
            .with_behaviour(|key| -> Outcome<Behaviour> {
                Ok(Behaviour::new(MessageAuthenticity::Signed(key.clone()), Config::default())?)
            })?
            .with_swarm_config(|config| {
                config.with_idle_connection_timeout(Duration::from_secs(600))
            })
            .build();
        let topic = IdentTopic::new("broadcast");
        swarm.behaviour_mut().subscribe(&topic)?;
        swarm.listen_on("/ip4/127.0.0.1/tcp/0".parse()?)?;
        let address = loop {
            if let SwarmEvent::NewListenAddr { address, .. } = swarm.select_next_some().await {
                break address;
            }
        };
        for other in &addresses {
            swarm.dial(other.clone())?;
        }
        addresses.push(address);
        let (sender, messages) = mpsc::channel(16);
        tokio::spawn(drive(swarm, topic, messages, recorder));
        publishers.push(Publisher::Channel(sender));
    }
    Ok(publishers)
}

async fn drive(
    mut swarm: Swarm<Behaviour>,
    topic: IdentTopic,
    mut messages: mpsc::Receiver<Vec<u8>>,
    recorder: Recorder,
) {
    loop {
        tokio::select! {
            message = messages.recv() => match message {
                Some(message) => _ = swarm.behaviour_mut().publish(topic.clone(), message),
                None => return,
            },
            event = swarm.select_next_some() => {
                if let SwarmEvent::Behaviour(Event::Message { message, .. }) = event {
                    recorder.record(&message.data);
                }
            }
        }
    }
}
