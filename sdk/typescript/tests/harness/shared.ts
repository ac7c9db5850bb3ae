import type { TestProject } from 'vitest/node';
import { inject } from 'vitest';

import { Evermind, type EvermindOptions } from '@evermind-sh/sdk';

import { type Announcement, Cluster, TIMEOUT } from './cluster.ts';

declare module 'vitest' {
  export interface ProvidedContext {
    cluster: Announcement;
  }
}

/** Starts one cluster for all tests that do not damage it. */
export default async function setup(project: TestProject): Promise<() => Promise<void>> {
  const cluster = await Cluster.start();
  project.provide('cluster', cluster.announcement);
  return () => cluster.stop();
}

/** The endpoints and keys of the shared cluster. */
export function shared(): Announcement {
  return inject('cluster');
}

/** A client of the shared cluster. */
export function client(options: Partial<EvermindOptions> = {}): Evermind {
  const { apiKey, endpoints } = shared();
  return new Evermind({ apiKey, endpoint: endpoints, timeout: TIMEOUT, ...options });
}
