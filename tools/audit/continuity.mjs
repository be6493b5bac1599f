// The format level from which a service resumes without its absent members, records renewals for anchored clean rooms, and is
// upgraded with one approval from each member.

import { ONLY, jsonOf } from "./state.mjs";
import { FORMAT } from "./tables.mjs";

const LEVEL = 7;

/**
 * @param {import("./state.mjs").View} view
 * @returns {boolean}
 */
export function hasContinuityLevel(view) {
  return (jsonOf(view.get(FORMAT, ONLY)) ?? 1) >= LEVEL;
}
