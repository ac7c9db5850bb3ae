export type { Routine } from './client/hold.js';
export type { EvermindOptions, TelemetryEvent, TokenProvider, Trouble } from './client/options.js';
export type {
  AcquireFailure,
  AcquireOptions,
  AcquireResponse,
  ApiKeyResponse,
  CallOptions,
  ClusterStatus,
  DeletedApiKey,
  ElectOptions,
  ExtendFailure,
  ExtendOptions,
  ExtendResponse,
  ForceReleasedLock,
  Freeze,
  GetLockOptions,
  JobOutcome,
  Keys,
  Leader,
  ListLocksOptions,
  LockEvent,
  LockOptions,
  LockStatistics,
  LockTerms,
  Locks,
  LocksPage,
  LockView,
  OptimizeOptions,
  PageOptions,
  Pool,
  RetryCosts,
  Problem,
  ReleaseFailure,
  ReleaseOptions,
  ReleaseResponse,
  ReleaseTerms,
  Reliance,
  SessionLockTerms,
  SessionOptions,
  SessionsPage,
  SessionView,
  WatchOptions,
} from './contract.js';
export {
  AuthError,
  EvermindError,
  InvalidRequestError,
  LicenceInactiveError,
  LockLostError,
  LockNotAcquiredError,
  LockNotFoundError,
  NotOwnerError,
  OutcomeUnknownError,
  QuotaExceededError,
  RateLimitedError,
  UnavailableError,
  type ErrorDetails,
} from './errors.js';
export { Evermind } from './evermind.js';
export type { HeldLock } from './grant.js';
export type { Lock, SessionLock } from './handle.js';
export type { Fetch, FetchInit } from './http/sender.js';
export type { ConnectionOptions } from './http/options.js';
export { RunOnce, type RunOnceOptions } from './integrations/nestjs.js';
export {
  runCoordinator,
  type NodeCronApi,
  type RunCoordinator,
  type RunCoordinatorOptions,
} from './integrations/node-cron.js';
export { poolFixture, type PoolFixture } from './integrations/playwright.js';
export { createApiKey, deleteApiKey, type ApiKeyOptions, type ApiKeyTerms } from './keys.js';
export { openTelemetry, type OpenTelemetryApi } from './open-telemetry.js';
export type { Session } from './session.js';
