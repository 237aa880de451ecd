//! The fuzzy extractor on synthetic readings, and its refusals. The tests of `examples/face`
//! measure it on real faces.
#![allow(clippy::unwrap_used, clippy::float_arithmetic)]

use kanjo_biometric::{FeatureError, Helper, Readings, Secret, enroll, reproduce};
use rand_chacha::ChaCha8Rng;
use rand_core::{Rng as _, SeedableRng as _};
use rand_distr::{Distribution, StandardNormal};

/// Like a face model, it gives all people a large part in common.
struct Sensor {
    random: ChaCha8Rng,
    features: usize,
}

impl Sensor {
    fn new(features: usize) -> Self {
        Self { random: ChaCha8Rng::seed_from_u64(7), features }
    }

    fn noise(&mut self) -> Vec<f32> {
        StandardNormal.sample_iter(&mut self.random).take(self.features).collect()
    }

    fn person(&mut self) -> Vec<f32> {
        self.noise().iter().map(|it| it + 10.0).collect()
    }

    fn people(&mut self, count: usize) -> Vec<Vec<f32>> {
        (0..count).map(|_| self.person()).collect()
    }

    fn read(&mut self, person: &[f32], count: usize) -> Readings {
        let one = |_| person.iter().zip(self.noise()).map(|(a, b)| a + 0.4 * b).collect();
        Readings::new(&(0..count).map(one).collect::<Vec<_>>()).unwrap()
    }

    fn secret(&mut self) -> Secret {
        let mut secret = Secret::default();
        self.random.fill_bytes(secret.as_mut_slice());
        secret
    }

    fn enroll(&mut self, owner: &Readings, others: &[Vec<f32>]) -> Result<Enrolled, FeatureError> {
        let key = self.secret();
        let (seed, helper) = enroll(owner, &Readings::new(others)?, &key, &self.secret())?;
        Ok(Enrolled { key, seed, helper: Helper::from_bytes(&helper.to_bytes())? })
    }
}

struct Enrolled {
    key: Secret,
    seed: Secret,
    helper: Helper,
}

#[test]
fn the_seed_needs_the_owner_and_the_passphrase() {
    for features in [128, 300, 512] {
        let mut sensor = Sensor::new(features);
        let (person, others) = (sensor.person(), sensor.people(20));
        let owner = sensor.read(&person, 5);
        let Enrolled { key, seed, helper } = sensor.enroll(&owner, &others).unwrap();
        let accepts = |readings, key: &_| reproduce(&readings, key, &helper).unwrap() == seed;
        for stranger in sensor.people(100) {
            assert!(accepts(sensor.read(&person, 1), &key));
            assert!(!accepts(sensor.read(&stranger, 1), &key));
        }
        assert!(!accepts(owner, &sensor.secret()));
    }
}

/// Someone with a photo and no passphrase could otherwise tell whose sketch it is.
#[test]
fn the_rotation_does_not_turn_a_plain_reading_into_a_sparse_vector() {
    let mut sensor = Sensor::new(128);
    let (person, others) = (sensor.person(), sensor.people(20));
    let owner = sensor.read(&person, 5);
    let bytes = sensor.enroll(&owner, &others).unwrap().helper.to_bytes();
    let values: Vec<_> = bytes.as_chunks().0.iter().map(|it| f32::from_le_bytes(*it)).collect();
    let (centre, columns) = values.split_at(128);
    let centred: Vec<_> = person.iter().zip(centre).map(|(a, b)| a - b).collect();
    let row = |at: usize| columns.chunks(128).zip(&centred).map(move |(it, value)| it[at] * value);
    let mut squares: Vec<f32> = (0..128).map(|at| row(at).sum::<f32>().powi(2)).collect();
    squares.sort_by(|a, b| b.total_cmp(a));
    assert!(squares[..8].iter().sum::<f32>() < 0.5 * squares.iter().sum::<f32>());
}

#[test]
fn an_enrolment_that_would_fail_its_owner_or_accept_another_is_refused() {
    let mut sensor = Sensor::new(128);
    let (person, mut others) = (sensor.person(), sensor.people(20));
    let [few, enough] = [4, 5].map(|count| sensor.read(&person, count));
    assert_eq!(sensor.enroll(&few, &others).err(), Some(FeatureError::TooFew));
    assert_eq!(sensor.enroll(&enough, &others[1..]).err(), Some(FeatureError::TooFew));
    let crowd = Readings::new(&sensor.people(5)).unwrap();
    assert_eq!(sensor.enroll(&crowd, &others).err(), Some(FeatureError::Inconsistent));
    let copies = Readings::new(&vec![person.clone(); 5]).unwrap();
    assert_eq!(sensor.enroll(&copies, &others).err(), Some(FeatureError::TooFew));
    let twins = vec![sensor.person(); 20];
    assert_eq!(sensor.enroll(&enough, &twins).err(), Some(FeatureError::TooFew));
    others.push(person);
    assert_eq!(sensor.enroll(&enough, &others).err(), Some(FeatureError::StrangerMatches(21)));
}

#[test]
fn unusable_readings_and_sketches_are_refused() {
    let refusal = |readings: &[Vec<f32>]| Readings::new(readings).err();
    assert_eq!(refusal(&[]), Some(FeatureError::Count(0)));
    for count in [127, 513] {
        assert_eq!(refusal(&[vec![1.0; count]]), Some(FeatureError::Count(count)));
    }
    for value in [f32::NAN, f32::MAX] {
        assert_eq!(refusal(&[vec![value; 128]]), Some(FeatureError::NotFinite));
    }
    assert_eq!(refusal(&[vec![0.0; 128]]), Some(FeatureError::Blank));
    let mismatch = Some(FeatureError::Mismatch { expected: 128, found: 129 });
    assert_eq!(refusal(&[vec![1.0; 128], vec![1.0; 129]]), mismatch);
    let helper = Helper::from_bytes(&[0; 4 * 128 * 129]).unwrap();
    let longer = Readings::new(&Sensor::new(129).people(1)).unwrap();
    assert_eq!(reproduce(&longer, &Secret::default(), &helper).err(), mismatch);
    for bytes in [&[][..], &[0; 4 * 128 * 129 + 1], &[0xff; 4 * 128 * 129]] {
        assert_eq!(Helper::from_bytes(bytes).err(), Some(FeatureError::Damaged));
    }
}
