//! Properties of the calendar and of the text forms.

use super::value::{Civil, DAY, JULIAN_DAYS};
use super::zone::Rules;
use super::{Interval, Timestamp, parse_text, write_text};
use crate::function::Call;
use crate::{Datum, FixedEnvironment, Type};
use proptest::prelude::*;

fn reread(value: &Datum, ty: Type) -> Datum {
    let mut text = String::new();
    write_text(value, ty, &FixedEnvironment, &mut text).unwrap();
    parse_text(&text, ty, &FixedEnvironment).unwrap()
}

proptest! {
    #[test]
    fn days_and_calendar_dates_correspond(days in -JULIAN_DAYS..i64::from(i32::MAX)) {
        let civil = Civil::from_days(days);
        prop_assert!(civil.is_valid());
        prop_assert_eq!(civil.days(), days);
    }

    #[test]
    fn output_is_read_back(micros in -JULIAN_DAYS * DAY..100_000_000 * DAY, months: i32, days: i32) {
        let (time, interval) = (Timestamp(micros).into(), Interval { months, days, micros }.into());
        prop_assert!(reread(&time, Type::TIMESTAMPTZ).is_identical(&time));
        prop_assert!(reread(&interval, Type::INTERVAL).is_identical(&interval));
    }

    #[test]
    fn no_text_panics(
        text in "([0-9]{1,4}|[0-9]{9,20}|[-+:./ TP年]|jan|pm|bc|days|utc){0,12}",
        template in "(YYYY|IYYY|MM|Mon|DDD|DD|IW|J|HH|MS|US|TZH|BC|FM|TH|[- 年\"]){0,6}",
    ) {
        for ty in [Type::DATE, Type::TIME, Type::TIMESTAMPTZ, Type::INTERVAL] {
            let _ = parse_text(&text, ty, &FixedEnvironment);
        }
        let _ = (Rules::from_argument(&text), super::TimeZone::from_setting(&text));
        let (args, types) = (&[text.into(), template.into()], &[Type::TEXT; 2]);
        let call = Call { env: &FixedEnvironment, args, types, result: Type::TIMESTAMPTZ };
        let _ = super::template_input::read(&call);
    }
}
