// The two sizes of the tests: a quick one for `make test`, and a long one for the campaign.

import { test } from "node:test";

/** True in the campaign, which runs the long versions on a quiet machine. */
export const LONG = process.env.COPYCAT_TEST_LONG === "1";

/** Declares a slow test that only the campaign runs. A quicker one of its kind must remain. */
export const longTest = LONG ? test : () => {};
