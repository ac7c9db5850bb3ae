package evermind

import (
	"context"
	"fmt"
	"time"

	"evermind.sh/evermind/internal/bridge"
	"evermind.sh/evermind/internal/lease"
)

func init() {
	bridge.RenewGrant = (*Client).renewGrant
	bridge.Scoped = Option(scoped)
	bridge.Candidate = Option(asCandidate)
	bridge.Conclude = (*Lock).conclude
	bridge.Warn = func(c *Client, message string, err error) { c.telemetry.warn(message, "error", err) }
}

func (c *Client) renewGrant(ctx context.Context, g Grant, atLeast time.Duration) (Grant, error) {
	if isClosed(c.transport.Draining()) { // The transport still sends renewals.
		return Grant{}, closed()
	}
	renewal := c.renew(ctx, g, nil, atLeast, lease.Pace{Interval: lease.AttemptInterval(atLeast)})
	confirmed, err := renewal.Wait()
	if err != nil {
		if details := renewal.Describe(); details != "" && !hasEnded(err) {
			err = fmt.Errorf("%w (%s)", err, details)
		}
		return Grant{}, err
	}
	renewed := Grant{Key: g.Key, UUID: g.UUID, Token: g.Token, ExpiresIn: confirmed.ExpiresIn, origin: g.origin}
	renewed.countFrom(confirmed.Sent)
	return renewed, nil
}
