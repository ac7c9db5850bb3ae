package evermind

import (
	"context"
	"encoding/json"
	"time"

	"evermind.sh/evermind/internal/lease"
	"evermind.sh/evermind/internal/transport"
)

// renew starts a renewal that makes the remaining lease of a grant at least atLeast.
func (c *Client) renew(ctx context.Context, g Grant, atLeast time.Duration, pace lease.Pace) lease.Renewal {
	request := holderBody{Key: c.prefix + g.Key, UUID: g.UUID, AtLeast: atLeast.Milliseconds(), FencingToken: g.Token}
	var body grantBody
	ends := func(reply *transport.Reply) bool {
		switch reply.Code {
		case "":
			body = grantBody{}
			return json.Unmarshal(reply.Body, &body) == nil && body.FencingToken == g.Token && body.ExpiresIn != nil
		case "not_owner", "lock_not_found", "force_released", "grant_ended":
			return true
		}
		return false
	}
	renewal := c.transport.Renew(ctx, transport.RenewalSpec{Path: transport.Extend, Body: encode(request), Ends: ends}, transport.Pace(pace))
	wait := func() (lease.Confirmation, error) {
		reply := renewal.Wait()
		if err := decode(ctx, &reply, nil); err != nil {
			return lease.Confirmation{}, err
		}
		expiresIn := fromMs(*body.ExpiresIn)
		return lease.Confirmation{Sent: reply.Sent, ExpiresIn: expiresIn, ReachesMaxHold: expiresIn < atLeast}, nil
	}
	return lease.Renewal{Wait: wait, Describe: renewal.Describe}
}

// keepAlive starts a renewal of the session.
func (s *session) keepAlive(ctx context.Context, pace lease.Pace) lease.Renewal {
	var body sessionBody
	ends := func(reply *transport.Reply) bool {
		if reply.Code != "" {
			return reply.Code == "session_not_found"
		}
		body = sessionBody{}
		return json.Unmarshal(reply.Body, &body) == nil && body.ID == s.id && body.ExpiresIn > 0
	}
	renewal := s.client.transport.Renew(ctx, transport.RenewalSpec{Path: transport.KeepAlive, Body: s.body(), Ends: ends}, transport.Pace(pace))
	wait := func() (lease.Confirmation, error) {
		reply := renewal.Wait()
		if err := decode(ctx, &reply, nil); err != nil {
			return lease.Confirmation{}, err
		}
		if body.PreferOtherNode {
			s.client.transport.MoveOn()
		}
		s.endForcedLocks(&body)
		return lease.Confirmation{Sent: reply.Sent, ExpiresIn: fromMs(body.ExpiresIn)}, nil
	}
	return lease.Renewal{Wait: wait, Describe: renewal.Describe}
}
