//! Point arithmetic on the curve −x² + y² = 1 + d x² y², one point per SIMD lane.
//!
//! The formulas (Hisil, Wong, Carter and Dawson 2008; RFC 8032, 5.1.4) are complete: they hold for
//! all pairs of points, including equal and small-order ones, so they need no branches.

/// Defines point arithmetic for one `Lanes` backend. `$vector` is the `target_feature` attribute.
///
/// Where a factor is a sum of more than two elements, or both factors are sums, one is made `tight`
/// first, as some backends require.
macro_rules! points {
    ($vector:meta) => {
        /// Points in extended coordinates: x = X / Z, y = Y / Z, T = XY / Z.
        #[derive(Clone, Copy)]
        struct Points {
            x: Lanes,
            y: Lanes,
            z: Lanes,
            t: Lanes,
        }

        /// Affine points (Z = 1) precomputed for addition, in Niels form: y − x, y + x and 2dxy.
        #[derive(Clone, Copy)]
        struct NielsPoints {
            minus: Lanes,
            plus: Lanes,
            twice_d: Lanes,
        }

        impl Lanes {
            #[$vector]
            #[inline]
            fn times(&self, other: &Self) -> Self {
                let mut product = Self::splat([0; LIMBS]);
                product.set_product(self, other);
                product
            }

            #[$vector]
            #[inline]
            fn squared(mut self) -> Self {
                self.square();
                self
            }
        }

        impl Points {
            /// Returns the identity in every lane.
            #[$vector]
            fn identity() -> Self {
                let [zero, one] = [Lanes::splat([0; LIMBS]), Lanes::splat(ONE)];
                Self { x: zero, y: one, z: one, t: zero }
            }

            /// Adds `other` in place, since copying points is measurably slow. If `product_of_zs`
            /// is `None`, `other` has Z = 1.
            #[$vector]
            #[inline]
            fn sum(&mut self, other: &NielsPoints, product_of_zs: Option<&Lanes>) {
                let a = self.y.minus(self.x).times(&other.minus);
                let b = self.y.plus(self.x).times(&other.plus);
                let c = self.t.times(&other.twice_d);
                let z = *product_of_zs.unwrap_or(&self.z);
                let twice_z = z.plus(z);
                let (e, f) = (b.minus(a), twice_z.minus(c).tight());
                let (g, h) = (twice_z.plus(c), b.plus(a).tight());
                self.set_products([&e, &f, &g, &h]);
            }

            /// Computes the final four products, shared by addition and doubling.
            #[$vector]
            #[inline]
            fn set_products(&mut self, [e, f, g, h]: [&Lanes; 4]) {
                self.x.set_product(e, f);
                self.y.set_product(g, h);
                self.t.set_product(e, h);
                self.z.set_product(g, f);
            }

            /// Adds affine points (mixed addition).
            #[$vector]
            #[inline]
            fn add(&mut self, other: &NielsPoints) {
                self.sum(other, None);
            }

            /// Adds points in extended coordinates.
            #[$vector]
            fn add_any(&mut self, other: &Self) {
                let to_niels = NielsPoints {
                    minus: other.y.minus(other.x).tight(),
                    plus: other.y.plus(other.x).tight(),
                    twice_d: other.t.times(&Lanes::splat(TWO_D)),
                };
                self.sum(&to_niels, Some(&other.z.times(&self.z)));
            }

            /// Doubles the points `times` times.
            #[$vector]
            fn doubled(mut self, times: u32) -> Self {
                for _ in 0..times {
                    let mut both = self.x.plus(self.y).tight();
                    for element in [&mut self.x, &mut self.y, &mut self.z, &mut both] {
                        element.square();
                    }
                    let (a, b, c) = (self.x, self.y, self.z);
                    let h = a.plus(b).tight();
                    let e = h.minus(both);
                    let g = a.minus(b);
                    let f = c.plus(c).plus(g).tight();
                    self.set_products([&e, &f, &g, &h]);
                }
                self
            }

            /// Rotates the lanes: lane `i` receives lane `i + BY`, wrapping around.
            #[$vector]
            fn rotated<const BY: i32>(self) -> Self {
                Self {
                    x: self.x.rotated::<BY>(),
                    y: self.y.rotated::<BY>(),
                    z: self.z.rotated::<BY>(),
                    t: self.t.rotated::<BY>(),
                }
            }

            /// Returns the mask of lanes that hold the identity. All-zero coordinates, as in an
            /// unwritten row, are not a point and turn every sum into zeros, so they must not pass.
            #[$vector]
            fn are_identity(&self) -> u8 {
                self.x.are_zero() & self.y.minus(self.z).are_zero() & !self.z.are_zero()
            }
        }

        /// Squares both inputs `times` times. Interleaving two dependency chains keeps the
        /// multiplier busy.
        #[$vector]
        #[inline]
        fn square_n([mut a, mut b]: [Lanes; 2], times: u32) -> [Lanes; 2] {
            for _ in 0..times {
                a.square();
                b.square();
            }
            [a, b]
        }

        #[$vector]
        #[inline]
        fn products(a: [Lanes; 2], b: [Lanes; 2]) -> [Lanes; 2] {
            [a[0].times(&b[0]), a[1].times(&b[1])]
        }

        /// Raises to the power 2²⁵² − 3 = (p − 5) / 8. Variables are named after their exponents:
        /// `ones_n` is 2ⁿ − 1.
        #[$vector]
        fn root_power(x: [Lanes; 2]) -> [Lanes; 2] {
            let two = square_n(x, 1);
            let nine = products(square_n(two, 2), x);
            let eleven = products(nine, two);
            let ones_5 = products(square_n(eleven, 1), nine);
            let ones_10 = products(square_n(ones_5, 5), ones_5);
            let ones_20 = products(square_n(ones_10, 10), ones_10);
            let ones_40 = products(square_n(ones_20, 20), ones_20);
            let ones_50 = products(square_n(ones_40, 10), ones_10);
            let ones_100 = products(square_n(ones_50, 50), ones_50);
            let ones_200 = products(square_n(ones_100, 100), ones_100);
            let ones_250 = products(square_n(ones_200, 50), ones_50);
            products(square_n(ones_250, 2), x)
        }

        /// Parses compressed points into their y-coordinates and a mask of their sign bits.
        #[$vector]
        fn read(encodings: &[[u8; 32]; LANES]) -> (Lanes, u8) {
            const MASK: u64 = (1 << 51) - 1;
            let mut limbs = [[0u64; LANES]; LIMBS];
            let mut signs = 0;
            for (lane, encoding) in encodings.iter().enumerate() {
                let [a, b, c, d] = number(encoding);
                limbs[0][lane] = a & MASK;
                limbs[1][lane] = (a >> 51 | b << 13) & MASK;
                limbs[2][lane] = (b >> 38 | c << 26) & MASK;
                limbs[3][lane] = (c >> 25 | d << 39) & MASK;
                limbs[4][lane] = (d >> 12) & MASK;
                signs |= ((d >> 63) as u8) << lane;
            }
            (Lanes::from_limbs(&limbs), signs)
        }

        /// Serialises elements from their 51-bit limbs.
        fn write(limbs: &[Words; LIMBS]) -> [[u8; 32]; LANES] {
            let mut out = [[0; 32]; LANES];
            for (lane, out) in out.iter_mut().enumerate() {
                let [a, b, c, d, e] = limbs.map(|limb| limb[lane]);
                let words = [a | b << 51, b >> 13 | c << 38, c >> 26 | d << 25, d >> 39 | e << 12];
                let (bytes, _) = out.as_chunks_mut();
                bytes.iter_mut().zip(words).for_each(|(to, word)| *to = word.to_le_bytes());
            }
            out
        }

        /// Points in affine coordinates.
        #[derive(Clone, Copy)]
        struct AffinePoints {
            x: Lanes,
            y: Lanes,
        }

        impl AffinePoints {
            /// Converts to the precomputed form used for addition.
            #[$vector]
            fn to_niels(self) -> NielsPoints {
                let Self { x, y } = self;
                let (minus, plus) = (y.minus(x).tight(), y.plus(x).tight());
                let twice_d = x.times(&y).times(&Lanes::splat(TWO_D));
                NielsPoints { minus, plus, twice_d }
            }

            /// Returns the mask of lanes that hold small-order points.
            #[$vector]
            fn are_small(self) -> u8 {
                let Self { x, y } = self;
                let points = Points { x, y, z: Lanes::splat(ONE), t: x.times(&y) };
                points.doubled(3).are_identity()
            }
        }

        /// Decompresses two registers of points, each with a mask of the valid ones. Following ZIP
        /// 215, y ≥ p is reduced modulo p, and x = 0 may have either sign.
        #[$vector]
        fn decode(encodings: [&[[u8; 32]; LANES]; 2]) -> [(AffinePoints, u8); 2] {
            let one = Lanes::splat(ONE);
            let [first, second] = encodings.map(|encodings| read(encodings));
            let fraction = |y: Lanes| {
                let square = y.squared();
                let v = square.times(&Lanes::splat(D)).plus(one).tight();
                (square.minus(one).tight(), v)
            };
            // x² = u / v. A root is u v³ (u v⁷)^((p − 5) / 8), possibly multiplied by √−1 (RFC
            // 8032, 5.1.3).
            let fractions = [fraction(first.0), fraction(second.0)];
            let cubes = fractions.map(|(_, v)| v.squared().times(&v));
            let [a, b] = [0, 1].map(|at| {
                let (u, v) = fractions[at];
                u.times(&cubes[at].squared().times(&v))
            });
            let powers = root_power([a, b]);
            let [a, b] = [(0, first), (1, second)].map(|(at, (y, signs))| {
                let (u, v) = fractions[at];
                let root = u.times(&cubes[at]).times(&powers[at]);
                let check = root.squared().times(&v);
                let (is_root, is_other) = (check.minus(u).are_zero(), check.plus(u).are_zero());
                let other = root.times(&Lanes::splat(ROOT_OF_MINUS_ONE));
                let root = root.select(!is_root & is_other, other);
                let x = root.negated_where(root.are_odd() ^ signs);
                (AffinePoints { x, y }, is_root | is_other)
            });
            [a, b]
        }

        /// Applies [`decode`] to any number of encodings, returning one entry per register.
        #[$vector]
        fn decode_all(encodings: &[[u8; 32]]) -> Vec<(AffinePoints, u8)> {
            let mut out = Vec::with_capacity(encodings.len().div_ceil(LANES) + 1);
            for some in encodings.chunks(2 * LANES) {
                let mut registers = [[[0; 32]; LANES]; 2];
                registers.as_flattened_mut()[..some.len()].copy_from_slice(some);
                out.extend(decode([&registers[0], &registers[1]]));
            }
            out
        }

        /// Builds points from hinted x-coordinates, with a mask of the lanes whose hint is correct.
        #[$vector]
        fn hinted(encodings: &[[u8; 32]; LANES], xs: &[[u8; 32]; LANES]) -> (AffinePoints, u8) {
            let ((y, signs), (x, _)) = (read(encodings), read(xs));
            let square = y.squared();
            let v = square.times(&Lanes::splat(D)).plus(Lanes::splat(ONE)).tight();
            let difference = x.squared().times(&v).minus(square.minus(Lanes::splat(ONE)).tight());
            (AffinePoints { x, y }, difference.are_zero() & !(x.are_odd() ^ signs))
        }

        /// Filters the hints in `xs`, keeping those that are correct for their keys.
        #[$vector]
        fn valid_hints(keys: &[[u8; 32]], xs: &[Option<X>]) -> Vec<Option<X>> {
            let mut valid = Vec::with_capacity(keys.len());
            for (keys, xs) in keys.chunks(LANES).zip(xs.chunks(LANES)) {
                let mut both = [[[0; 32]; LANES]; 2];
                for (lane, (key, x)) in keys.iter().zip(xs).enumerate() {
                    (both[0][lane], both[1][lane]) = (*key, x.unwrap_or_default());
                }
                let (_, are_valid) = hinted(&both[0], &both[1]);
                let passed = |lane: usize| are_valid & (1 << lane) != 0;
                valid.extend(xs.iter().enumerate().map(|(lane, x)| x.filter(|_| passed(lane))));
            }
            valid
        }

        /// Returns the x-coordinate of each key, or `None` for an invalid point. Only keys that are
        /// neither cached nor correctly hinted are decompressed.
        #[$vector]
        fn key_xs(keys: &[[u8; 32]], hints: &[Option<X>]) -> Vec<Option<X>> {
            let mut found = valid_hints(keys, hints);
            found.resize(keys.len(), None);
            for (found, key) in found.iter_mut().zip(keys).filter(|(found, _)| found.is_none()) {
                *found = key_cache::get(key);
            }
            let new: Vec<usize> = (0..keys.len()).filter(|at| found[*at].is_none()).collect();
            let encodings: Vec<[u8; 32]> = new.iter().map(|at| keys[*at]).collect();
            for (indices, (points, are_points)) in new.chunks(LANES).zip(decode_all(&encodings)) {
                let (xs, are_small) = (write(&points.x.limbs()), points.are_small());
                for (lane, at) in indices.iter().enumerate() {
                    let is_in = |lanes: u8| lanes & (1 << lane) != 0;
                    if is_in(are_points) {
                        found[*at] = Some(xs[lane]);
                        if !is_in(are_small) {
                            key_cache::insert(&keys[*at], &xs[lane]);
                        }
                    }
                }
            }
            found
        }
    };
}
