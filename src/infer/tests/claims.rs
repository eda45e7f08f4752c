//! Tests of the inference for rows that a worker has claimed.

use super::assert_options;

const SELECTION: &[&str] = &["pending", "due"];

#[test]
fn claimed_rows_are_pending_once_their_claim_has_expired() {
    assert_options(SELECTION, "
        status text, locked_until tz? / sent -; pending -; sending @11 / status IN ('pending', 'sending') / (NOT (status = 'sending') OR locked_until IS NULL OR locked_until <= now())
        status NEW|CLAIMED|DONE, claimed_at tz? / / status IN ('NEW', 'CLAIMED') / (NOT (status = 'CLAIMED') OR claimed_at IS NULL OR claimed_at <= now() - interval '5 minutes')
        status NEW|PROCESSING|DONE, updated_at tz / / status IN ('NEW', 'PROCESSING') / (NOT (status = 'PROCESSING') OR updated_at <= now() - interval '5 minutes')
        status text?, picked_at tz / SENT @10; - @10; PICKED @10 / (status IS NULL OR status = 'PICKED') / ((status IS NULL OR NOT (status = 'PICKED')) OR picked_at <= now() - interval '5 minutes')
        sent bool, locked_by text?, updated_at tz / / sent = false / (locked_by IS NULL OR updated_at <= now() - interval '5 minutes')
    ");
}

#[test]
fn released_row_does_not_wait_for_the_rest_of_its_claim() {
    assert_options(&["due"], "
        status text, locked_at tz? / SENT @10; PENDING @12; PROCESSING @12 / (NOT (status = 'PROCESSING') OR locked_at IS NULL OR locked_at <= now() - interval '5 minutes')
        status text, locked_at tz?, tries int / SENT - 0; PENDING @12 1 / (status = 'PENDING' OR locked_at IS NULL OR locked_at <= now() - interval '5 minutes')
        status NEW|PROCESSING|DONE, locked_by text?, updated_at tz / / (NOT (status = 'PROCESSING') OR updated_at <= now() - interval '5 minutes')
        status NEW|DONE, locked_at tz?, tries int / NEW @12 1 / (locked_at IS NULL OR locked_at <= now() - interval '5 minutes')
        status NEW|PROCESSING|DONE, invisible_until tz? / NEW @20 / (invisible_until IS NULL OR invisible_until <= now())
    ");
}

#[test]
fn lease_identifies_a_claim_whose_status_was_not_sampled() {
    assert_options(&["pending"], "
        status text, locked_until tz? / sent -; failed -; new - / (status = 'new' OR NOT (status IN ('failed', 'sent')) AND locked_until IS NOT NULL)
        status NEW|TAKEN|SENT, locked_until tz? / / (status = 'NEW' OR NOT (status = 'SENT') AND locked_until IS NOT NULL)
        status NEW|SENT, locked_until tz? / / status = 'NEW'
    ");
}

#[test]
fn claims_that_cannot_be_recognised_or_never_expire_are_questions() {
    assert_options(
        SELECTION,
        "
        status NEW|PROCESSING|DONE / / ? /
        status int 0, sent_at tz? / 2 @10; 0 -; 1 - / ? /
        status text, locked_until tz / sent @10; new @10 / ? / locked_until <= now()
        status text 'new', locked_until tz? / / ? / (locked_until IS NULL OR locked_until <= now())
        sent bool, locked_by text? / / sent = false / ?
        sent bool, is_processing bool / / sent = false / ?
    ",
    );
}

#[test]
fn claimed_row_can_be_given_up() {
    assert_options(&["dead"], "
        status NEW|SENDING|SENT, locked_at tz?, error text? / / status IN ('NEW', 'SENDING') AND error LIKE 'outboxd gave up:%'
    ");
}

#[test]
fn only_states_that_are_left_out_on_purpose_are_ignored() {
    assert_options(
        &["pending", "ignored"],
        "
        status text / SENT; NEW; CANCELLED / status = 'NEW' / status = 'CANCELLED'
        status NEW|SENT|FAILED / / status = 'NEW' / status = 'FAILED'
        status text / SENT; NEW / status = 'NEW' / 1 = 0
        sent bool / / sent = false / 1 = 0
    ",
    );
}
