// The format level from which a service resumes without its absent members, records renewals for anchored clean rooms, and is
// upgraded with one approval from each member.

import { formatLevel } from "./lookups.mjs";

const LEVEL = 7;

/**
 * @param {import("./state.mjs").View} view
 * @returns {boolean}
 */
export function hasContinuityLevel(view) {
  return formatLevel(view) >= LEVEL;
}
