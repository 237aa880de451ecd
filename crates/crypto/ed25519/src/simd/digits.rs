//! Signed-digit (windowed) recoding of scalars, and the sorting of terms by digit for [multi-scalar
//! multiplication](super::msm).
#![allow(clippy::indexing_slicing)] // Indices have fixed bounds.

/// Returns the batch size from which the wider window pays for its eight times as many buckets. A
/// signature then takes 9 steps instead of 12 with four lanes, and 5 instead of 6 with eight.
const fn wide_window_threshold(lanes: usize) -> usize {
    if lanes > 4 { 12_000 } else { 2_400 }
}

/// A scalar below 2²⁵⁵, as little-endian words.
pub type Number = [u64; 4];

/// A term of the sum: a point and its scalar.
#[derive(Debug, Clone, Copy)]
pub struct Term {
    /// Row index of the point.
    row: u32,
    /// The scalar plus the [bias](Window::bias), little-endian, padded so that 16 bytes can be read
    /// at any digit position.
    biased: [u8; 48],
}

/// A signed-digit window: digits −(h − 1) … h in radix 2h.
#[derive(Debug, Clone, Copy)]
pub struct Window {
    /// Window width in bits.
    pub bits: usize,
    /// The bias: h − 1 in every digit position. After adding it, each window's bits equal its
    /// signed digit plus h − 1.
    bias: [u64; 5],
}

impl Window {
    const fn new(bits: usize) -> Self {
        let mut bias = [0; 5];
        let mut at = 0;
        while at < 255 {
            let digit = ((1 << (bits - 1)) - 1) as u128;
            let digit = digit << (at % 64);
            // Windows do not overlap, so there are no carries.
            bias[at / 64] |= digit as u64;
            bias[at / 64 + 1] |= (digit >> 64) as u64;
            at += bits;
        }
        Self { bits, bias }
    }

    /// Returns the fastest window for `count` signatures on `lanes` lanes.
    pub fn for_signatures(count: usize, lanes: usize) -> &'static Self {
        static NARROW: Window = Window::new(8);
        static WIDE: Window = Window::new(11);
        if count < wide_window_threshold(lanes) { &NARROW } else { &WIDE }
    }

    /// Returns the largest digit, h.
    pub fn largest(&self) -> usize {
        1 << (self.bits - 1)
    }

    /// Returns the term that multiplies the point in `row` by `number`.
    pub fn term(&self, row: usize, number: &Number) -> Term {
        assert!(u32::try_from(row).is_ok(), "row index must fit in 32 bits");
        let (mut biased, mut carry) = ([0; 48], 0);
        for (at, (word, bias)) in biased.as_chunks_mut().0.iter_mut().zip(self.bias).enumerate() {
            carry += u128::from(number.get(at).copied().unwrap_or(0)) + u128::from(bias);
            *word = (carry as u64).to_le_bytes();
            carry >>= 64;
        }
        Term { row: row as u32, biased }
    }

    /// Returns the digits of the `LANES` windows that `pass` covers.
    #[inline]
    fn digits<const LANES: usize>(&self, of: &Term, pass: usize) -> [i16; LANES] {
        let (at, largest) = (pass * LANES * self.bits, self.largest() as i16);
        let mut rest = u128::from_le_bytes(of.biased[at / 8..].as_chunks().0[0]) >> (at % 8);
        let mut digits = [0; LANES];
        for digit in &mut digits {
            *digit = (rest as i16 & (2 * largest - 1)) - (largest - 1);
            rest >>= self.bits % 64;
        }
        digits
    }
}

/// One addition step: for each lane, a term and its digit in that lane's window.
#[derive(Debug, Clone, Copy)]
pub struct Step<const LANES: usize> {
    /// Row indices of the points.
    pub rows: [u32; LANES],
    /// Signed digits.
    pub digits: [i16; LANES],
}

/// The terms of one pass, sorted in each lane by descending digit magnitude (counting sort).
#[derive(Default)]
pub struct SortedTerms<const LANES: usize> {
    /// One step per term.
    pub steps: Vec<Step<LANES>>,
    /// For each magnitude from 0 to one above the largest, the number of digits at least that
    /// large.
    pub at_least: Vec<[u32; LANES]>,
    digits: Vec<[i16; LANES]>,
}

impl<const LANES: usize> SortedTerms<LANES> {
    /// Sorts the terms for `pass`, reusing the buffers.
    pub fn sort(&mut self, window: &Window, terms: &[Term], pass: usize) {
        self.digits.clear();
        self.digits.extend(terms.iter().map(|term| window.digits(term, pass)));
        self.at_least.clear();
        self.at_least.resize(window.largest() + 2, [0; LANES]);
        self.steps.resize(terms.len(), Step { rows: [0; LANES], digits: [0; LANES] });
        let (counts, steps) = (&mut self.at_least[..], &mut self.steps[..]);
        for digits in &self.digits {
            for (lane, digit) in digits.iter().enumerate() {
                counts[usize::from(digit.unsigned_abs())][lane] += 1;
            }
        }
        let mut larger = [0; LANES];
        for counts in counts.iter_mut().rev() {
            for (count, larger) in counts.iter_mut().zip(&mut larger) {
                *larger += std::mem::replace(count, *larger);
            }
        }
        for (term, digits) in terms.iter().zip(&self.digits) {
            for (lane, digit) in digits.iter().enumerate() {
                let next = &mut counts[usize::from(digit.unsigned_abs())][lane];
                let step = &mut steps[*next as usize];
                (step.rows[lane], step.digits[lane]) = (term.row, *digit);
                *next += 1;
            }
        }
    }
}
