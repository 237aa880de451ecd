//! Error rates of the fuzzy extractor on synthetic readings, and its refusals.
#![allow(clippy::unwrap_used, clippy::float_arithmetic)]

use kanjo_biometric::{FeatureError, Features, Secret, enroll, reproduce};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};
use std::f64::consts::PI;

struct Sensor(ChaCha8Rng);

impl Sensor {
    fn new() -> Self {
        Self(ChaCha8Rng::seed_from_u64(7))
    }

    /// Returns independent standard normal values (Box and Muller 1958).
    fn person(&mut self, count: usize) -> Vec<f64> {
        let mut uniform = || (f64::from(self.0.next_u32()) + 0.5) / 2f64.powi(32);
        (0..count).map(|_| (-2.0 * uniform().ln()).sqrt() * (2.0 * PI * uniform()).cos()).collect()
    }

    /// Adds as much normal noise as changes `percent` of the signs on average.
    fn reread(&mut self, person: &[f64], percent: u32) -> Vec<f64> {
        let (noise, signal) = (PI * f64::from(percent) / 100.0).sin_cos();
        person.iter().zip(self.person(person.len())).map(|(a, b)| signal * a + noise * b).collect()
    }

    fn secret(&mut self) -> Secret {
        let mut secret = Secret::default();
        self.0.fill_bytes(secret.as_mut_slice());
        secret
    }

    /// Returns how many of `trials` persons get their seed back.
    fn accepted(&mut self, count: usize, is_binary: bool, percent: u32, trials: usize) -> usize {
        let features = |values: &[f64]| {
            let quantised = |value: &f64| if is_binary { f64::from(*value > 0.0) } else { *value };
            Features::new(&values.iter().map(quantised).collect::<Vec<_>>()).unwrap()
        };
        let trial = |_: &usize| {
            let (person, key) = (self.person(count), self.secret());
            let (seed, sketch) = enroll(&features(&person), &key, &self.secret());
            reproduce(&features(&self.reread(&person, percent)), &key, &sketch) == Ok(seed)
        };
        (0..trials).filter(trial).count()
    }
}

#[test]
fn a_noisy_reading_is_accepted_and_another_person_is_not() {
    let mut sensor = Sensor::new();
    for (count, percent) in [(128, 2), (264, 6), (512, 10), (2_048, 18), (4_096, 25)] {
        for is_binary in [false, true] {
            assert_eq!(sensor.accepted(count, is_binary, percent, 20), 20, "{count}");
            assert_eq!(sensor.accepted(count, is_binary, 50, 20), 0, "{count}");
        }
    }
}

#[test]
fn the_seed_needs_the_passphrase_but_not_the_same_offset_or_scale() {
    let mut sensor = Sensor::new();
    let (person, key) = (sensor.person(512), sensor.secret());
    let (seed, sketch) = enroll(&Features::new(&person).unwrap(), &key, &sensor.secret());
    let rescaled: Vec<f64> = person.iter().map(|value| 128.0 + 20.0 * value).collect();
    let rescaled = Features::new(&rescaled).unwrap();
    assert_eq!(reproduce(&rescaled, &key, &sketch).unwrap(), seed);
    assert_ne!(reproduce(&rescaled, &sensor.secret(), &sketch).unwrap(), seed);
}

/// Without the mask, the difference of two sketches would be a repeated codeword.
#[test]
fn two_sketches_of_one_person_cannot_be_linked() {
    let mut sensor = Sensor::new();
    let features = Features::new(&sensor.person(512)).unwrap();
    let [a, b] = [(); 2].map(|()| enroll(&features, &sensor.secret(), &sensor.secret()).1);
    let difference: Vec<u8> = a.iter().zip(b).map(|(a, b)| a ^ b).collect();
    let (first, second) = difference.split_at(32);
    assert_ne!(first, second);
}

#[test]
fn unusable_vectors_are_refused() {
    let refusal = |values: &[f64]| Features::new(values).err();
    let mut sensor = Sensor::new();
    for count in [0, 120, 129, 4_104] {
        assert_eq!(refusal(&sensor.person(count)), Some(FeatureError::Count(count)));
    }
    assert_eq!(refusal(&[1.0; 128]), Some(FeatureError::Unbalanced));
    let with = |value| [&[value][..], &Sensor::new().person(127)].concat();
    assert_eq!(refusal(&with(1e9)), Some(FeatureError::Unbalanced));
    assert_eq!(refusal(&with(f64::NAN)), Some(FeatureError::NotFinite));
    assert_eq!(refusal(&[f64::MAX; 128]), Some(FeatureError::NotFinite));
    let other = reproduce(&Features::new(&with(0.0)).unwrap(), &sensor.secret(), &[0; 64]);
    assert_eq!(other, Err(FeatureError::Mismatch { enrolled: 512, found: 128 }));
}

#[test]
#[ignore = "prints the table of docs/concepts/biometric-keys.md"]
fn error_rates() {
    let mut sensor = Sensor::new();
    for (count, is_binary) in [(128, false), (512, false), (2_048, false), (2_048, true)] {
        let accepted = [5, 10, 15, 20, 25, 30, 35, 40, 50]
            .map(|percent| sensor.accepted(count, is_binary, percent, 10_000).to_string());
        let kind = if is_binary { "bits" } else { "numbers" };
        println!("| {count} {kind} | {} |", accepted.join(" | "));
    }
}
