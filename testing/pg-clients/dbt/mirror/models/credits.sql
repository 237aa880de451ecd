-- Once the backfill is done, new rows have higher heights, so the height is the watermark.
{{ config(materialized='incremental') }}
select height, wallet, symbol, display_amount
from {{ source('kanjo', 'journal') }}
where direction = 'credit' and kind = 'payment'
{% if is_incremental() %}
  and height > (select coalesce(max(height), -1) from {{ this }})
{% endif %}
