//! Time zones (section 8.5.3 of the PostgreSQL manual), from the IANA database that is compiled in.
//!
//! # Invariants
//! - Offsets are in seconds east of Greenwich. POSIX specifications, such as `UTC+9` and `+09:00`,
//!   count westwards; a plain number of hours in `SET TIME ZONE` counts eastwards.
//! - A local time that a transition skips has the offset before the transition; one that it repeats
//!   has the offset after it.

use super::value::{CYCLE_DAYS, Interval, Moment, SECOND, UNIX_DAYS};
use crate::{Numeric, Result, SqlError, code};
use jiff::tz::{AmbiguousOffset, Offset, TimeZoneDatabase};
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

/// PostgreSQL's default abbreviations with a fixed offset, by minutes east of Greenwich.
const ABBREVIATIONS: &[(i64, &str)] = &[
    (-600, "HST TAHT"),
    (-570, "MART"),
    (-540, "AKST GAMT"),
    (-480, "AKDT PST"),
    (-420, "MST PDT"),
    (-360, "CST GALT MDT"),
    (-300, "ACT CDT COT EST PET"),
    (-240, "AMT AST BOT EDT"),
    (-210, "NFT NST"),
    (-180, "ADT BRA BRT CLST GFT PMST PYST UYT WGT"),
    (-150, "NDT"),
    (-120, "BRST FNT PMDT UYST WGST"),
    (-60, "AZOT EGT FNST"),
    (0, "AZOST EGST GMT UCT UT UTC WET Z ZULU"),
    (60, "BST CET MET MEZ WAT WETDST"),
    (120, "BDST CEST CETDST EET IST MEST MESZ METDST SAST"),
    (180, "EAT EEST EETDST FET IDT"),
    (210, "IRT"),
    (240, "MSD MUT RET SCT"),
    (270, "AFT"),
    (300, "MUST MVT PKT TFT TJT UZT"),
    (345, "NPT"),
    (360, "ALMT BDT BTT KGST PKST UZST XJT YEKST"),
    (390, "MMT"),
    (420, "ALMST CXT ICT WAST"),
    (480, "AWST BNT BORT CCT HKT MYT PHT WADT"),
    (525, "ACWST"),
    (540, "AWSST JAYT JST KST PWT ULAST WDT"),
    (570, "ACST CAST"),
    (600, "AEST CHUT DDUT KDT LIGT MPT PGT TRUT YAPT"),
    (630, "ACDT ACSST CADT LHST SADT"),
    (660, "AEDT AESST PONT VUT"),
    (720, "FJT GILT MHT NZST NZT TVT WAKT WFT"),
    (765, "CHAST"),
    (780, "FJST NZDT TOT"),
    (825, "CHADT"),
];

/// Abbreviations that stand for a zone.
const ZONE_ABBREVIATIONS: &[(&str, &str)] = &[
    ("ART", "America/Argentina/Buenos_Aires"),
    ("CLT", "America/Santiago"),
    ("SGT", "Asia/Singapore"),
    ("VET", "America/Caracas"),
];

/// The other abbreviations whose offset has changed over time. They are refused.
const CHANGED_ABBREVIATIONS: &str = "\
    AMST ANAST ANAT ARST AZST AZT CKT DAVT EASST EAST FKST FKT GEST GET GYT IOT IRKST IRKT KGT \
    KOST KRAST KRAT LHDT LINT LKT MAGST MAGT MAWT MSK NOVST NOVT NUT OMSST OMST PETST PETT PYT \
    TKT TMT ULAT VLAST VLAT VOLT YAKST YAKT YEKT";

static DATABASE: LazyLock<TimeZoneDatabase> = LazyLock::new(TimeZoneDatabase::bundled);

/// The rules that relate local time to UTC.
#[derive(Clone, Debug)]
pub(super) enum Rules {
    Fixed(i64),
    Changing(jiff::tz::TimeZone),
}

impl Rules {
    /// The rules of a `timestamp`, which has no zone.
    pub const NONE: Self = Self::Fixed(0);

    pub fn from_abbreviation(word: &str) -> Result<Option<Self>> {
        static ALL: LazyLock<HashMap<&str, Rules>> = LazyLock::new(|| {
            let fixed = ABBREVIATIONS.iter().flat_map(|(minutes, names)| {
                names.split(' ').map(move |name| (name, Rules::Fixed(minutes * 60)))
            });
            let zones = ZONE_ABBREVIATIONS.iter();
            fixed
                .chain(zones.filter_map(|(name, zone)| Some((*name, Rules::from_name(zone)?))))
                .collect()
        });
        let word = word.to_ascii_uppercase();
        match ALL.get(word.as_str()) {
            None if CHANGED_ABBREVIATIONS.split(' ').any(|changed| changed == word) => {
                let message = format!("the time zone abbreviation \"{word}\" is not supported");
                Err(SqlError::not_supported(message).hint("Use the name of the zone."))
            }
            rules => Ok(rules.cloned()),
        }
    }

    /// Reads the name of a zone, or a POSIX specification without daylight-saving rules.
    pub fn from_name(name: &str) -> Option<Self> {
        match DATABASE.get(name) {
            Ok(zone) if !zone.is_unknown() => Some(Self::Changing(zone)),
            _ => Self::from_posix(&name.to_ascii_uppercase()),
        }
    }

    fn from_posix(text: &str) -> Option<Self> {
        let (_, offset) = split_posix(text)?;
        let unsigned = offset.strip_prefix(['+', '-']).unwrap_or(offset);
        let mut parts = unsigned.splitn(3, ':');
        let mut next =
            |limit| parts.next().unwrap_or("0").parse().ok().filter(|part: &i64| *part < limit);
        let west = next(168)? * 3600 + next(60)? * 60 + next(60)?;
        Some(Self::Fixed(if offset.starts_with('-') { west } else { -west }))
    }

    /// Reads the zone argument of a function, for which an abbreviation takes precedence.
    pub fn from_argument(name: &str) -> Result<Self> {
        Self::from_abbreviation(name)?
            .or_else(|| Self::from_name(name))
            .ok_or_else(|| unknown(name))
    }

    /// Returns the offset at a time in UTC.
    pub fn offset(&self, utc: Moment) -> i64 {
        match self {
            Self::Fixed(offset) => *offset,
            Self::Changing(zone) => zone.to_offset(equivalent(utc)).seconds().into(),
        }
    }

    pub fn to_local(&self, utc: Moment) -> Moment {
        utc.plus(self.offset(utc) * SECOND)
    }

    pub fn to_utc(&self, local: Moment) -> Moment {
        let offset = match self {
            Self::Fixed(offset) => *offset,
            Self::Changing(zone) => {
                let civil = Offset::UTC.to_datetime(equivalent(local));
                let (AmbiguousOffset::Unambiguous { offset }
                | AmbiguousOffset::Gap { before: offset, .. }
                | AmbiguousOffset::Fold { after: offset, .. }) =
                    zone.to_ambiguous_timestamp(civil).offset();
                offset.seconds().into()
            }
        };
        local.plus(-offset * SECOND)
    }
}

/// Returns a time within the library's range at which every zone has the same offset. Rules repeat
/// every 400 years after the last recorded transition, and there are none before the first.
fn equivalent(moment: Moment) -> jiff::Timestamp {
    const CYCLE: i128 = CYCLE_DAYS as i128 * 86_400;
    let seconds = moment.0.div_euclid(SECOND.into()) + i128::from(UNIX_DAYS * 86_400);
    let seconds = if seconds > CYCLE { CYCLE + seconds % CYCLE } else { seconds.max(-CYCLE) };
    jiff::Timestamp::from_second(seconds as i64).unwrap_or(jiff::Timestamp::UNIX_EPOCH)
}

/// Splits a POSIX specification into its first abbreviation and the rest.
fn split_posix(text: &str) -> Option<(&str, &str)> {
    match text.strip_prefix('<') {
        Some(quoted) => quoted.split_once('>'),
        None => {
            text.split_at_checked(text.find(|c: char| c.is_ascii_digit() || ",+-".contains(c))?)
        }
    }
}

pub(super) fn unknown(name: &str) -> SqlError {
    SqlError::new(code::BAD_VALUE, format!("time zone \"{name}\" not recognized"))
}

/// Formats an offset as `+09`, `-03:30` or `+09:18:59`.
pub(super) fn offset_text(offset: i64, always_minutes: bool) -> String {
    let (sign, size) = (if offset < 0 { '-' } else { '+' }, offset.abs());
    match (size / 3600, size / 60 % 60, size % 60) {
        (hours, 0, 0) if !always_minutes => format!("{sign}{hours:02}"),
        (hours, minutes, 0) => format!("{sign}{hours:02}:{minutes:02}"),
        (hours, minutes, seconds) => format!("{sign}{hours:02}:{minutes:02}:{seconds:02}"),
    }
}

/// The time zone of a session. Cloning is cheap.
#[derive(Clone, Debug)]
pub struct TimeZone {
    name: Arc<str>,
    pub(super) rules: Rules,
}

impl TimeZone {
    /// Returns UTC.
    #[must_use]
    pub fn utc() -> Self {
        Self { name: "UTC".into(), rules: Rules::NONE }
    }

    /// Reads a value of the setting `TimeZone`: a name, a POSIX specification, a number of hours or
    /// `INTERVAL '…'`.
    ///
    /// # Errors
    /// 22023 for anything else.
    pub fn from_setting(text: &str) -> Result<Self> {
        let upper = text.to_ascii_uppercase();
        let seconds = match upper.strip_prefix("INTERVAL") {
            Some(quoted) => Interval::parse(quoted.trim().trim_matches('\''))
                .ok()
                .filter(|interval| interval.months == 0 && interval.days == 0)
                .map(|interval| interval.micros / SECOND),
            None => Numeric::parse(text)
                .and_then(|hours| hours.multiply(&3600_i64.into())?.to_i64())
                .ok(),
        };
        let name =
            seconds.filter(|seconds| seconds.unsigned_abs() < 168 * 3600).map_or(upper, |east| {
                let west = offset_text(-east, false);
                format!("<{}>{}", offset_text(east, false), if east == 0 { "-00" } else { &west })
            });
        match Rules::from_name(&name).filter(|_| name.len() < 256) {
            Some(Rules::Changing(zone)) => Ok(Self {
                name: zone.iana_name().unwrap_or(&name).into(),
                rules: Rules::Changing(zone),
            }),
            Some(rules @ Rules::Fixed(offset)) if offset % 60 == 0 => {
                Ok(Self { name: name.into(), rules })
            }
            _ => {
                let message = format!("invalid value for parameter \"TimeZone\": \"{text}\"");
                Err(SqlError::new(code::BAD_VALUE, message))
            }
        }
    }

    /// Returns the name, as `SHOW TimeZone` prints it.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the abbreviation in use at a time in UTC.
    pub(super) fn abbreviation(&self, utc: Moment) -> String {
        match &self.rules {
            Rules::Fixed(_) => split_posix(&self.name).map_or(&*self.name, |parts| parts.0).into(),
            Rules::Changing(zone) => zone.to_offset_info(equivalent(utc)).abbreviation().into(),
        }
    }
}
