// Explains a lock that is blocked after its lease has expired.

import { duration } from '../../ui/format.js';
import { html } from '../../ui/html.js';
import { Alert, Owner } from '../../ui/parts.js';

/** @param {{ owner?: string, leftMs: number }} props */
export const DelayNotice = ({ owner, leftMs }) => html`<${Alert} tone="warn" title="Lock delay">
  The lease${owner && html` of <${Owner} name=${owner} />`} has expired. The lock is not granted for another ${duration(leftMs)}.
<//>`;
