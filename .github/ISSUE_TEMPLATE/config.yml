# Every issue starts from a form, so that reporters are sent to SECURITY.md before they describe a
# vulnerability. A contact link would need the repository's absolute URL; security.yml takes its place.
blank_issues_enabled: false
