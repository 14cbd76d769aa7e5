//! Runs the targets with random mutations of the known inputs.

use rand::{RngExt, rngs::StdRng};
use rumormill_fuzz::TARGETS;

use crate::{
    corpus::inputs,
    random::{bytes, for_each_seed, one_of},
};

#[test]
fn mutated_inputs_are_handled() {
    for target in TARGETS {
        // A node takes as long as a hundred decoders.
        let share = if ["endpoints", "gossip"].contains(&target.name) { 0.1 } else { 1.0 };
        let inputs: Vec<_> = inputs(target).into_iter().map(|(_, input)| input).collect();
        for_each_seed(|rng| {
            if !rng.random_bool(share) {
                return;
            }
            let mut input = one_of(rng, &inputs);
            for _ in 0..rng.random_range(1..5) {
                mutate(&mut input, &inputs, rng);
            }
            (target.run)(&input);
        });
    }
}

fn mutate(input: &mut Vec<u8>, others: &[Vec<u8>], rng: &mut StdRng) {
    let at = rng.random_range(0..=input.len());
    match rng.random_range(0..6) {
        0 => input.truncate(at),
        1 => drop(input.splice(at..at, bytes(rng, 100))),
        2 => {
            let other = one_of(rng, others);
            input.truncate(at);
            input.extend(&other[rng.random_range(0..=other.len())..]);
        }
        3 => {
            let end = rng.random_range(at..=input.len());
            input.drain(at..end);
        }
        _ => {
            let random = rng.random();
            if let Some(byte) = input.get_mut(at) {
                *byte = one_of(rng, &[0, 1, 0x7f, 0x80, 0xff, *byte ^ 1, random]);
            }
        }
    }
}
