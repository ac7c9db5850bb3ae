import { Evermind } from '@evermind-sh/sdk';

// [start lock]
const evermind = new Evermind();
await evermind.withLock('report', ({ fencingToken }) => {
  console.log(`fencing token ${fencingToken}`);
});
// [end lock]
await evermind.close();
