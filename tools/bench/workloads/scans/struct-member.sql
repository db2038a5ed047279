SELECT sum(p.traits.c42) AS total FROM profiles p
