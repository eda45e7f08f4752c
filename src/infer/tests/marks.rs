//! Tests of the assignments that complete a mark.

use super::assert_options;

#[test]
fn mark_clears_what_no_delivered_row_has() {
    assert_options(&["on.delivered"], "
        status NEW|SENT, next_attempt_at tz?, last_error text? / SENT - -; NEW @13 x / status = 'SENT', last_error = NULL
        status NEW|SENT, next_attempt_at tz?, last_error text? / SENT - -; SENT @10 x / status = 'SENT'
        sent bool, locked_by text?, locked_until tz?, tenant text? / t - - - / sent = true, locked_by = NULL, locked_until = NULL
        sent bool, locked_until tz? / f - / sent = true
    ");
}

#[test]
fn due_time_is_cleared_only_if_a_delivered_row_has_had_one() {
    assert_options(
        &["on.delivered"],
        "
        sent_at tz?, not_before tz? / @10 -; - @20 / sent_at = now()
        sent bool, tries int, not_before tz? / t 2 -; f 0 @20 / sent = true
        sent bool, tries int, next_at tz? / t 2 -; f 1 @13; f 0 - / sent = true, next_at = NULL
        sent bool, next_at tz? now() / t -; f @11 / sent = true, next_at = NULL
    ",
    );
}

#[test]
fn mark_sets_the_update_time_unless_the_worker_does_not() {
    assert_options(&["on.delivered"], "
        sent bool, updated_at tz / / sent = true, updated_at = now()
        sent_at tz?, updated_at ts / @10 @10 / sent_at = now(), updated_at = now() AT TIME ZONE 'UTC'
        sent_at tz?, updated_at tz / @10 @09 / sent_at = now()
        sent bool, updated_at tz? / t - / sent = true
        sent bool, created_at tz, updated_at tz / t @09 @09 / sent = true
        sent bool, created_at tz, updated_at tz / t @09 @10 / sent = true, updated_at = now()
        sent bool, updated_at int, expires_at tz / / sent = true
    ");
}
