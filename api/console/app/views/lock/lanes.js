// Assigns the requests of the timeline to lanes.

import { startOf } from '../../data/requests.js';
import { withoutPid } from '../../ui/format.js';

/** @import { Request } from '../../data/types.js' */
/** @typedef {{ requests: Request[], last: Request }} Lane */

const LANES_MAX = 24;
/** If more clients came only once, as the pods of a cron job do, they share their lanes. */
const ONE_TIME_CLIENTS_MAX = 5;

/** Groups requests by their user and host. @param {Request[]} requests */
function byClient(requests) {
  const groups = [...Map.groupBy(requests, ({ owner }) => withoutPid(owner)).values()];
  const isOneTime = (/** @type {Request[]} */ group) => group.length === 1 && group[0].ended !== undefined;
  const oneTime = groups.filter(isOneTime);
  return oneTime.length > ONE_TIME_CLIENTS_MAX ? [oneTime.flat(), ...groups.filter((group) => !isOneTime(group))] : groups;
}

/** Puts each request into the first lane that is free. @param {Request[]} requests @returns {Lane[]} */
function pack(requests) {
  /** @type {Request[][]} */
  const lanes = [];
  for (const request of requests) {
    const lane = lanes.find((lane) => (lane.at(-1)?.ended ?? Infinity) <= startOf(request));
    if (lane) lane.push(request);
    else lanes.push([request]);
  }
  return lanes.map((requests) => ({ requests, last: requests[requests.length - 1] }));
}

/** Returns the lanes from the time `from` on, and the number that did not fit. @param {Request[]} requests Sorted by start. @param {number} from */
export function lanesOf(requests, from) {
  const all = byClient(requests).flatMap((group) => pack(group.filter(({ ended = Infinity }) => ended >= from)));
  // Half of the lanes are for the oldest holders, and the rest for the latest activity.
  const holders = all.filter(({ last }) => !last.end && last.granted !== undefined).slice(0, LANES_MAX / 2);
  const latest = [...all].sort((a, b) => Number(!b.last.end) - Number(!a.last.end) || startOf(b.last) - startOf(a.last));
  const shown = new Set([...new Set([...holders, ...latest])].slice(0, LANES_MAX));
  return { lanes: all.filter((lane) => shown.has(lane)), more: all.length - shown.size };
}
