//! Tests of arrangement validation, file permissions and stored limits.

use crate::banks::Banks;
use kanjo_netting::Party;
use kanjo_terminal::config::{Arrangement, PeerInfo, create};
use kanjo_terminal::limits::{PreferenceChange, PreferenceError, PreferencesFile};
use kanjo_terminal::service::start;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;

fn changed(all: &Arrangement, change: impl FnOnce(&mut PeerInfo)) -> Arrangement {
    let mut all = all.clone();
    change(&mut all.banks[1]);
    all
}

#[test]
fn no_bank_can_take_the_name_or_code_of_another() {
    let all = Banks::new().all;
    for code in ["Asa", "asaajpjt", "ASAAJPJTXXX", " Cha"] {
        let as_code = changed(&all, |card| card.bic = Some(code.to_owned()));
        let as_name = changed(&all, |card| card.name = code.to_owned());
        assert!(as_code.check().is_err() && as_name.check().is_err(), "{code}");
    }
    assert!(changed(&all, |card| card.name = "\u{1b}[2J".to_owned()).check().is_err());
    let own = changed(&all, |card| card.name = "botajpjt".to_owned());
    own.check().expect("a bank may be named after its own code");
    assert_eq!(own.find("BOTAJPJTXXX"), Some(Party(1)));
    assert_eq!(own.find("BOTAJPJT001"), None, "a branch code does not match the head office");
}

/// Otherwise two banks could sign while disagreeing about the identity of a third.
#[test]
fn signatures_hold_for_one_arrangement_only() {
    let all = Banks::new().all;
    let id = |all: &Arrangement| *all.roster().id();
    for other in [
        changed(&all, |card| card.name = "Budo".to_owned()),
        changed(&all, |card| card.bic = None),
        changed(&all, |card| card.transport_key = [1; 32]),
        Arrangement { decimals: 0, ..all.clone() },
    ] {
        assert_ne!(id(&other), id(&all));
    }
    assert_eq!(id(&changed(&all, |card| card.address = "elsewhere:1".to_owned())), id(&all));
}

#[tokio::test]
async fn a_directory_with_insecure_permissions_is_rejected() {
    let banks = Banks::new();
    let path = banks.path("Asa");
    assert_eq!(fs::metadata(&path).expect("there").permissions().mode() & 0o777, 0o700);
    let again = create(&path, "Asa", None, "127.0.0.1:1").expect_err("it is in use");
    assert!(again.to_string().contains("already contains a terminal"), "{again}");
    fs::set_permissions(&path, Permissions::from_mode(0o755)).expect("set");
    let Err(refused) = start(&path, None, None).await else {
        panic!("the directory is accessible to other users")
    };
    assert!(refused.to_string().contains("chmod 700"), "{refused}");
}

#[test]
fn preferences_apply_to_other_banks_and_outlive_the_arrangement() {
    let banks = Banks::new();
    let with =
        |file: PreferencesFile, change: &PreferenceChange| file.with(change, &banks.all, Party(0));
    let limit = |bank: &str, most| PreferenceChange::Limit(Some(bank.to_owned()), most);
    for nobody in ["Asa", "Dango"] {
        let refused = with(PreferencesFile::default(), &limit(nobody, Some(1)));
        assert_eq!(refused, Err(PreferenceError::UnknownBank(nobody.to_owned())));
    }
    let file = with(PreferencesFile::default(), &limit("BOTAJPJT", Some(7))).expect("another bank");
    let file = with(file, &PreferenceChange::Priority("cha".to_owned(), 3)).expect("another bank");
    file.write(&banks.path("Asa")).expect("written");
    let read = PreferencesFile::read(&banks.path("Asa"), &banks.all).expect("the file exists");
    let yen = Arrangement { currency: "JPY".to_owned(), ..banks.all.clone() };
    assert!(PreferencesFile::read(&banks.path("Asa"), &yen).is_err(), "the currency differs");
    let preferences = read.resolve(&banks.all);
    assert_eq!(preferences.bilateral.into_iter().collect::<Vec<_>>(), [(Party(1), 7)]);
    assert_eq!(preferences.priorities.into_iter().collect::<Vec<_>>(), [(Party(2), 3)]);
    let mut fewer = banks.all.clone();
    fewer.banks.remove(1);
    assert!(read.resolve(&fewer).bilateral.is_empty(), "the bank has left the arrangement");
    let lifted = with(read, &limit("Botan", None)).expect("another bank");
    assert!(lifted.bilateral.is_empty() && lifted.priorities.len() == 1);
}
